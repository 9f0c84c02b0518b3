# The tenant's files and rules. They name the Site, and stay the same when the tenant moves to another cell.
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata:
  name: samples
  namespace: red
spec:
  siteRef: {namespace: dragnet-site, name: main}
  url: s3://quickstart/samples
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata:
  name: notes
  namespace: red
spec:
  siteRef: {namespace: dragnet-site, name: main}
  sources:
    - name: notes.yar
      inline: |
        rule ransom_note
        {
            strings:
                $encrypted = "files have been encrypted" nocase
                $pay = "bitcoin" nocase
            condition:
                all of them
        }
