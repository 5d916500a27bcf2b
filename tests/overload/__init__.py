"""The program behind .ci/overload; docs/contributing/overload-tests.md describes its method."""
