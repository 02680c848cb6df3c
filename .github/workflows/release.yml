# Builds a draft release for a tag such as v0.3.0. A maintainer then publishes it.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  # New versions of Rust pass new flags to the linker, so update this together with cargo-zigbuild in package.sh.
  RUSTUP_TOOLCHAIN: 1.100.1
  # The repository variable RELEASE_BASE_URL names another server, with a folder for each tag.
  RELEASE_URL: ${{ vars.RELEASE_BASE_URL || format('{0}/{1}/releases/download', github.server_url, github.repository) }}/${{ github.ref_name }}

jobs:
  # These link Apple's frameworks, which a Linux runner does not have.
  macos:
    runs-on: macos-15
    strategy:
      matrix:
        processor: [aarch64, x86_64]
    env:
      TARGET: ${{ matrix.processor }}-apple-darwin
      PLATFORM: macos-${{ matrix.processor }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the client
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$TARGET"
          MUSTER_DEFAULT_RELEASE=$RELEASE_URL cargo build --profile dist --locked --package muster --target "$TARGET"
          cp "target/$TARGET/dist/muster" "$PLATFORM"
      - name: Run it
        if: matrix.processor == 'aarch64'
        run: ./"$PLATFORM" -f compose-examples/hello/compose.yaml config
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ env.PLATFORM }}
          path: ${{ env.PLATFORM }}

  build:
    needs: macos
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: test "$GITHUB_REF_NAME" = "v$(src/package/package.sh version)"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends rpm qemu-user python3-venv
      - uses: actions/download-artifact@v7
        with:
          pattern: macos-*
          merge-multiple: true
          path: target/prebuilt
      - run: make release
        env:
          PREBUILT: target/prebuilt
          PLATFORMS: linux-x86_64 linux-aarch64 macos-x86_64 macos-aarch64 windows-x86_64
      - name: Run the binaries for Linux
        working-directory: target/package/release
        run: |
          MUSTER_RELEASE=. sh install.sh
          muster version
          qemu-aarch64 ./muster-*-linux-aarch64 version
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: target/package/release

  # A separate job, so that no build script can write to the repository or sign anything.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Sign the provenance of all files
        id: provenance
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: "*"
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          BUNDLE: ${{ steps.provenance.outputs.bundle-path }}
        run: |
          cp "$BUNDLE" provenance.sigstore.json
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "muster ${GITHUB_REF_NAME#v}" \
            --notes "Install with \`curl -fsSL $RELEASE_URL/install.sh | sh\`. See the [changelog]($changelog)."
