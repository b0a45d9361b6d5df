"""Starts servers for the system tests and for bench/. Uses only the standard library."""
