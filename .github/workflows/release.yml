# Publishes the packages, the image and the charts of a tag. See docs/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  preflight:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag, the changelog and the registry
        run: |
          fail() { echo "::error::$*"; exit 1; }
          version=$(sed -n '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"/\1/p' Cargo.toml)
          [[ $GITHUB_REF_NAME == "v$version" ]] || fail "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version"
          [[ $(grep -m 1 '^## ' CHANGELOG.md) == "## $version" ]] || fail "the top section of CHANGELOG.md must be '## $version'"
          [[ -n $REGISTRY ]] || fail "set the repository variable REGISTRY; see docs/releasing.md"

  test:
    needs: preflight
    uses: ./.github/workflows/test.yml

  packages:
    needs: preflight
    runs-on: ubuntu-24.04
    # The build system determines the oldest glibc that the packages run on.
    container: rust:1.95-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup component add clippy rustfmt
      - run: DRAGNET_REVISION=${GITHUB_SHA:0:12} make dist
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist/dragnet[-_]*
          if-no-files-found: error

  publish:
    needs: [test, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: target/release-files
      - name: Build the image
        run: docker build --file Containerfile --build-arg REVISION="${GITHUB_SHA:0:12}" --tag "$REGISTRY/dragnet:${GITHUB_REF_NAME#v}" .
      - name: Package the charts, with the published image as their default
        run: |
          sed -i "s|^  registry: \"\"|  registry: \"$REGISTRY\"|" charts/dragnet/values.yaml
          helm package charts/dragnet-crds charts/dragnet --destination target/release-files
      - name: Push the image and the charts
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_USERNAME == '' && github.token || secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          docker push "$REGISTRY/dragnet:${GITHUB_REF_NAME#v}"
          for chart in target/release-files/*.tgz; do helm push "$chart" "oci://$REGISTRY/charts"; done
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >target/notes.md
          cd target/release-files
          sha256sum dragnet* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file ../notes.md ./*
