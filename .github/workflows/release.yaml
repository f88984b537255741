name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  test:
    uses: ./.github/workflows/test.yaml

  # This job uses no cache, so that the published files depend only on the tag.
  build:
    strategy:
      matrix:
        include:
          - { processor: x86_64, runner: ubuntu-24.04 }
          - { processor: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    env:
      PROCESSOR: ${{ matrix.processor }}
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Check that the tag names the package's version
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid ottla | sed 's/.*[#@]//')"
      - name: Build the archive, and a Debian package of the same binary
        run: |
          docs/deploy/archives "$PROCESSOR"
          docs/deploy/deb --no-build --no-strip --target "$PROCESSOR-unknown-linux-gnu" --output target/archives/
      - name: Try the installer and the wheel with this archive
        run: |
          export ARCHIVES=target/archives OTTLA_BIN="target/$PROCESSOR-unknown-linux-gnu/dist/ottla"
          tests/prove --strict install/release-downloads
      - uses: actions/upload-artifact@v4
        with:
          name: files-${{ matrix.processor }}
          path: target/archives/ottla*
      - name: Build and try the image
        if: vars.IMAGE_REGISTRY != ''
        run: |
          docker build --file docs/deploy/Dockerfile --tag "ottla:$PROCESSOR" .
          docker run --detach --name node --publish 127.0.0.1:9092:9092 --env OTTLA_OPEN_TO_ALL=true "ottla:$PROCESSOR"
          "target/$PROCESSOR-unknown-linux-gnu/dist/ottla" cluster health --wait
          docker stop node
          docker save --output "image-$PROCESSOR.tar" "ottla:$PROCESSOR"
      - if: vars.IMAGE_REGISTRY != ''
        uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.processor }}
          path: image-*.tar

  upgrade:
    runs-on: ubuntu-24.04
    needs: build
    steps:
      # The proof builds the previous release from its commit.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/download-artifact@v5
        with:
          name: files-x86_64
          path: target/archives
      - name: Upgrade a cluster of the previous release to the archive's binary, and roll it back
        run: |
          tar --extract --file target/archives/ottla-*.tar.gz --directory target/archives --strip-components=1
          OTTLA_BIN=target/archives/ottla tests/prove --strict upgrades/rolling-upgrade

  publish:
    needs: [test, build, upgrade]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      DOWNLOADS: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          pattern: files-*
          merge-multiple: true
          path: target/archives
      - name: Add the wheels, the installer and the checksums
        run: docs/deploy/downloads target/archives "$DOWNLOADS"
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file - target/archives/* <<EOF
          To install ottla on Linux, run:

              curl -fsSL $DOWNLOADS/install.sh | sh

          In each archive, CHANGELOG.md lists the changes, and docs/install.md describes the other files.
          EOF

  publish-image:
    if: vars.IMAGE_REGISTRY != ''
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      REGISTRY: ${{ vars.IMAGE_REGISTRY }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: image-*
          merge-multiple: true
      - name: Publish the image
        run: |
          image=$REGISTRY/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login "${image%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for processor in x86_64 aarch64; do
            docker load --input "image-$processor.tar"
            docker tag "ottla:$processor" "$image-$processor"
            docker push "$image-$processor"
          done
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"
