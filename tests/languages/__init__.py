"""Tests of the libraries for Go, Java, C#, PHP and Ruby against real nodes. `.ci/languages` runs them."""
