name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  test:
    uses: ./.github/workflows/test.yaml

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
      - name: Build and try the image
        run: |
          docker build --file docs/deploy/Dockerfile --tag "ottla:$PROCESSOR" .
          docker run --detach --name node --publish 127.0.0.1:9092:9092 "ottla:$PROCESSOR"
          "target/$PROCESSOR-unknown-linux-gnu/release/ottla" cluster health --wait
          docker stop node
          docker save --output "target/archives/image-$PROCESSOR.tar" "ottla:$PROCESSOR"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.processor }}
          path: |
            target/archives/ottla*
            target/archives/image-*

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      REGISTRY: ${{ vars.IMAGE_REGISTRY }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - name: Publish the image
        run: |
          image=${REGISTRY:?set the repository variable IMAGE_REGISTRY}/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login "${image%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for processor in x86_64 aarch64; do
            docker load --input "image-$processor.tar"
            docker tag "ottla:$processor" "$image-$processor"
            docker push "$image-$processor"
          done
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"
      - name: Publish the archives and packages
        run: |
          sha256sum ottla* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "CHANGELOG.md in each archive lists the changes." ottla* SHA256SUMS
