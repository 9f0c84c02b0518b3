# A bucket whose files get verdicts, the rules that decide them, and the application's tokens.
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: uploads}
spec:
  url: s3://my-bucket/uploads
  events: {source: Webhook}
  gatingRulesets: [gate]
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: gate}
spec:
  corpora: [uploads]
  sources:
    - name: gate.yar
      inline: |
        rule web_shell
        {
            strings:
                $run = "system($_GET["
            condition:
                $run
        }

        rule private_key
        {
            strings:
                $begin = "-----BEGIN PRIVATE KEY-----"
            condition:
                $begin
        }
---
apiVersion: dragnet.dev/v1alpha1
kind: SuppressionList
metadata: {name: reviewed}
spec:
  entries:
    - sha256: 1b799a66ab4162c6ceb42f681647b709b7e878e6d39adb6021e97d6ad71aaf88
      reason: the sample key consists of the letter A
---
# A token that can report new files, in the Secret dragnet-credential-ingest.
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {name: ingest}
spec: {role: ingest}
---
# A token that can request verdicts, in the Secret dragnet-credential-verdict.
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {name: verdict}
spec: {role: verdict}
