"""Plays the same seeded sessions against Centrifugo and fanfare. See docs/contributing/centrifugo-comparison.md."""
