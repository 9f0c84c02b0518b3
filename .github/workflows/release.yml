# Publishes the packages, the image and the charts of a tag. A manual run is a rehearsal, which does everything
# except the last job. See docs/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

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
        env:
          TAG: ${{ github.event_name == 'push' && github.ref_name || '--rehearsal' }}
        run: tools/release-preflight.sh "$TAG"
      - name: Check the registry's credentials
        if: env.REGISTRY != ''
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_USERNAME == '' && github.token || secrets.REGISTRY_PASSWORD }}
        run: docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"

  # No job of a release restores a cache. test.yml skips its own on a tag.
  test:
    needs: preflight
    uses: ./.github/workflows/test.yml

  build:
    needs: preflight
    strategy:
      fail-fast: false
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
      - uses: ./.github/actions/free-disk-space
      # The build system determines the oldest glibc that the packages run on.
      - name: Test the pinned libyara, and build the programs and the packages with it
        run: |
          docker run --rm --init --volume "$PWD:/dragnet" --workdir /dragnet --env CI --env DRAGNET_REVISION="${GITHUB_SHA:0:12}" \
            rust:1.100-bookworm sh -c 'rustup component add clippy rustfmt && tools/release-test.sh && tools/release-build.sh target/out'
      - name: Build the image, and check it and the packages
        run: |
          docker buildx build --load --provenance=false --file Containerfile --build-context build=target/out \
            --build-arg REVISION="${GITHUB_SHA:0:12}" --tag "dragnet:$ARCHITECTURE" .
          tools/release-check.sh "dragnet:$ARCHITECTURE" target/out/packages
          docker save --output "$RUNNER_TEMP/$ARCHITECTURE.tar" "dragnet:$ARCHITECTURE"
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.architecture }}
          path: target/out/packages
          if-no-files-found: error
          overwrite: true
          retention-days: 3
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: ${{ runner.temp }}/${{ matrix.architecture }}.tar
          if-no-files-found: error
          overwrite: true
          retention-days: 3

  files:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: target/publish/files
      - name: Package the charts, and write the checksums and the notes
        run: tools/release-files.sh target/publish
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: target/publish
          if-no-files-found: error
          overwrite: true
          retention-days: 3

  publish:
    if: github.event_name == 'push'
    needs: [test, files]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      # Private repositories have attestations only with GitHub Enterprise Cloud.
      ATTEST: ${{ vars.ATTEST || github.event.repository.visibility == 'public' }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - uses: actions/download-artifact@v8
        with:
          pattern: image-*
          merge-multiple: true
          path: images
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
            docker load --input "images/$architecture.tar"
            docker tag "dragnet:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
            digest=$(digest_of "$image-$architecture")
            echo "$architecture=$digest" >>"$GITHUB_OUTPUT"
            sources+=("$REGISTRY/dragnet@$digest")
          done
          docker buildx imagetools create --tag "$image" "${sources[@]}"
          digest=$(digest_of "$image")
          echo "index=$digest" >>"$GITHUB_OUTPUT"
          for chart in files/*.tgz; do helm push "$chart" "oci://$REGISTRY/charts"; done
      - name: Attest the image index
        if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.index }}
      - name: Attest the amd64 image
        if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.amd64 }}
      - name: Attest the arm64 image
        if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/dragnet
          subject-digest: ${{ steps.push.outputs.arm64 }}
      - name: Attest the packages, the charts and the checksums
        if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: files/*
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md files/*
