class SeatkeeperError(Exception):
    """The base class of the errors that a failed call raises.

    Attributes:
        reason: A stable code for programs, such as "no_seats" or "unreachable".
        message: A description for users. It can change between releases.
    """

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)  # pass both, so that the error can be pickled
        self.reason = reason
        self.message = message

    def __str__(self) -> str:
        return self.message


class NoSeatsError(SeatkeeperError):
    """All seats of the feature are in use."""


class NoFeatureError(SeatkeeperError):
    """No license includes the feature."""


class UnreachableError(SeatkeeperError):
    """The license server could not be reached."""


class NotGenuineError(SeatkeeperError):
    """The license was not signed with any of the keys in `vendor_keys`."""


class LibraryError(SeatkeeperError, OSError):
    """The native library could not be loaded."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.errno = None  # OSError takes its first argument for an error number


BY_REASON: dict[str, type[SeatkeeperError]] = {
    "no_seats": NoSeatsError,
    "no_feature": NoFeatureError,
    "unreachable": UnreachableError,
    "not_genuine": NotGenuineError,
}
