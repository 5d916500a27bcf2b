"""The program behind `.ci/peers`: starts servers, measures them with `fanfare-peers`, and reports the results."""
