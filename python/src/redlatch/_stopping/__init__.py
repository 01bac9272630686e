"""Stops the work of a block whose lock was lost."""
