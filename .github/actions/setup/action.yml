name: Set up
description: Installs the toolchains that the scripts in .ci use, and restores the build cache.
inputs:
  cache:
    description: Jobs that build the same things share a cache by giving the same name.
    default: debug
  packages:
    description: Programs to install with .ci/install.
    default: ""
runs:
  using: composite
  steps:
    - run: rustup toolchain install stable --profile minimal --component clippy,rustfmt
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/setup-python@v5
      with:
        python-version-file: .python-version
    - uses: actions/setup-go@v5
      with:
        go-version-file: tests/porcupine/go.mod
        cache: false
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: 25
    - name: Use the runner's Chrome, since Ubuntu ships Chromium only as a snap
      if: runner.os == 'Linux'
      run: echo "CHROMIUM=$(command -v google-chrome)" >>"$GITHUB_ENV"
      shell: bash
    - if: inputs.packages != ''
      run: xargs .ci/install <<<"$PACKAGES"
      shell: bash
      env:
        PACKAGES: ${{ inputs.packages }}
