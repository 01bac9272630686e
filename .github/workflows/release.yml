name: Release

on:
  push:
    tags: ["v*"] # the root module's tag: * does not match the slash in the others

permissions:
  contents: read

jobs:
  dist:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # creates the draft release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: test "$GITHUB_REF_NAME" = "v$(cat cmd/redlatch/internal/buildinfo/version.txt)"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make dist
      - name: Attach the files to a draft release
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "$GITHUB_REF_NAME" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Select the files for PyPI
        run: mkdir pypi && cp dist/*.whl "dist/redlatch-${GITHUB_REF_NAME#v}.tar.gz" pypi
      - uses: actions/upload-artifact@v6
        with:
          name: pypi
          path: pypi
          if-no-files-found: error

  # Only this job can publish, and it runs no code from the repository. It waits for the approval
  # that the environment requires.
  pypi:
    needs: dist
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: pypi
      url: https://pypi.org/project/redlatch/
    permissions:
      id-token: write # identifies the workflow to PyPI, in place of a stored token
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: pypi
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
