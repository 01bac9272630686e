"""Writes to the "redlatch" logger."""


def warning(message: str, *args: object, exc_info: bool = False) -> None:
    """Log a warning. Importing logging is deferred because it is slow and rarely needed."""
    import logging

    logging.getLogger("redlatch").warning(message, *args, exc_info=exc_info, stacklevel=2)


def exception(message: str, *args: object) -> None:
    """Log an error with the exception that is being handled."""
    import logging

    logging.getLogger("redlatch").error(message, *args, exc_info=True, stacklevel=2)
