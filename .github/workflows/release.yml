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

  # No job of a release restores a cache. test.yml skips its own on a tag.
  test:
    needs: preflight
    uses: ./.github/workflows/test.yml

  build:
    needs: preflight
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The build system determines the oldest glibc that the packages run on.
      - name: Build the programs and the packages
        run: |
          docker run --rm --volume "$PWD:/dragnet" --workdir /dragnet --env DRAGNET_REVISION="${GITHUB_SHA:0:12}" \
            rust:1.95-bookworm sh -c 'rustup component add clippy rustfmt && tools/release-build.sh target/out'
      - name: Build the image, and check it and the packages
        run: |
          docker buildx build --load --provenance=false --file Containerfile --build-context build=target/out \
            --build-arg REVISION="${GITHUB_SHA:0:12}" --tag "dragnet:$ARCHITECTURE" .
          tools/release-check.sh "dragnet:$ARCHITECTURE" target/out/packages
          docker save --output "$RUNNER_TEMP/$ARCHITECTURE.tar" "dragnet:$ARCHITECTURE"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.architecture }}
          path: target/out/packages
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.architecture }}
          path: ${{ runner.temp }}/${{ matrix.architecture }}.tar
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          merge-multiple: true
          path: target/release-files
      - uses: actions/download-artifact@v4
        with:
          pattern: image-*
          merge-multiple: true
          path: target/images
      # `image.architectures` stays empty, because a mirror may hold only one architecture.
      - name: Package the charts, with the published image as their default
        run: |
          sed -i "s|^  registry: \"\"|  registry: \"$REGISTRY\"|" charts/dragnet/values.yaml
          helm package charts/dragnet-crds charts/dragnet --destination target/release-files
      - name: Write the checksums
        working-directory: target/release-files
        run: sha256sum dragnet* >SHA256SUMS
      - name: Push the images and the charts
        id: push
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_USERNAME == '' && github.token || secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          image=$REGISTRY/dragnet:${GITHUB_REF_NAME#v}
          digest_of() { docker buildx imagetools inspect --format '{{json .Manifest}}' "$1" | jq --exit-status --raw-output .digest; }
          sources=()
          for architecture in amd64 arm64; do
            docker load --input "target/images/$architecture.tar"
            docker tag "dragnet:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
            digest=$(digest_of "$image-$architecture")
            echo "$architecture=$digest" >>"$GITHUB_OUTPUT"
            sources+=("$REGISTRY/dragnet@$digest")
          done
          docker buildx imagetools create --tag "$image" "${sources[@]}"
          digest=$(digest_of "$image")
          echo "index=$digest" >>"$GITHUB_OUTPUT"
          for chart in target/release-files/*.tgz; do helm push "$chart" "oci://$REGISTRY/charts"; done
      - name: Attest the image index
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.index }}
      - name: Attest the amd64 image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.amd64 }}
      - name: Attest the arm64 image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.arm64 }}
      - name: Attest the packages, the charts and the checksums
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: target/release-files/*
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >target/notes.md
          cd target/release-files
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file ../notes.md ./*
