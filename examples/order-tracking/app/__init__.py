"""A shop whose customers follow their orders live."""
