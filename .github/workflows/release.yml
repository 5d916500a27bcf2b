# Builds and publishes the release that a tag such as v0.2.0 names. CONTRIBUTING.md lists the settings that this needs.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: deploy/check-version "${GITHUB_REF_NAME#v}"

  test:
    needs: version
    uses: ./.github/workflows/full.yml

  desktops:
    needs: version
    uses: ./.github/workflows/desktops.yml
    with:
      profile: dist

  linux:
    needs: desktops
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: dist
      - uses: actions/download-artifact@v4
        with:
          pattern: binary-*
          merge-multiple: true
          path: binaries
      - run: deploy/release dist
        env:
          DESKTOP_BINARIES: binaries
          REGISTRY: ${{ vars.REGISTRY }}
          REPOSITORY: ${{ github.server_url }}/${{ github.repository }}
      - run: python3 deploy/cli/smoke.py dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist-linux
          path: dist

  # An image takes its C library from the machine that builds it.
  image-arm64:
    needs: linux
    runs-on: ubuntu-24.04-arm
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: dist-linux
          path: linux
      - run: python3 deploy/cli/smoke.py linux
      - run: |
          version=${GITHUB_REF_NAME#v}
          mkdir unpacked dist
          tar -xzf "linux/fanfare-$version-linux-aarch64.tar.gz" -C unpacked --strip-components 1
          deploy/image --tag "fanfare:$version" unpacked/fanfare
          docker run --rm "fanfare:$version" --version
          docker save "fanfare:$version" | gzip -9n >"dist/fanfare-$version-image-aarch64.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: dist-image-arm64
          path: dist

  # Each destination is a job of its own, so that one that failed can be repeated alone.
  publish:
    name: publish (${{ matrix.to }})
    needs: [test, linux, image-arm64]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
      packages: write
      # PyPI and npm verify the origin of an upload with this token.
      id-token: write
    strategy:
      fail-fast: false
      matrix:
        to: [github, npm, pypi, registry]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist

      - if: matrix.to == 'github'
        run: |
          (cd dist && rm SHA256SUMS && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { on = ($2 == version); next } on' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}

      - if: matrix.to == 'npm'
        uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Publish as a trusted publisher, which needs npm 11.5.1
        if: matrix.to == 'npm'
        run: |
          npm install --global 'npm@^11.5.1'
          version=${GITHUB_REF_NAME#v}
          # The launcher comes last, so that nobody gets it without a binary. A repeated job skips what it has published.
          for name in fanfare-client fanfare-cli-{linux-x64,linux-arm64,darwin-x64,darwin-arm64,win32-x64} fanfare-cli; do
            file=./dist/$name-$version.tgz
            [ "$(npm view "$name@$version" dist.shasum 2>/dev/null)  -" = "$(sha1sum <"$file")" ] || npm publish --access public "$file"
          done

      - if: matrix.to == 'pypi'
        run: mkdir wheels && cp dist/*.whl wheels
      - if: matrix.to == 'pypi'
        uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: wheels
          skip-existing: true

      - name: Push the image and the chart
        if: matrix.to == 'registry'
        run: |
          version=${GITHUB_REF_NAME#v}
          : "${REGISTRY:?set the variable REGISTRY to HOST/NAMESPACE}"
          docker login "${REGISTRY%%/*}" --username "$LOGIN" --password-stdin <<<"$PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$LOGIN" --password-stdin <<<"$PASSWORD"
          image=$REGISTRY/fanfare:$version
          for arch in x86_64 aarch64; do
            docker load --input "dist/fanfare-$version-image-$arch.tar.gz"
            docker tag "fanfare:$version" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"
          helm push "dist/fanfare-chart-$version.tgz" "oci://$REGISTRY/charts"
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          LOGIN: ${{ vars.REGISTRY_USER || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_TOKEN || github.token }}
