class SeatkeeperError(Exception):
    """A call failed. `reason` is a word that never changes; `message` is for people."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)  # both, so that it can be pickled
        self.reason = reason
        self.message = message

    def __str__(self) -> str:
        return self.message


class NoSeatsError(SeatkeeperError):
    """All seats are in use."""


class NoFeatureError(SeatkeeperError):
    """There is no licence for the feature."""


class UnreachableError(SeatkeeperError):
    """No server answers."""


class NotGenuineError(SeatkeeperError):
    """None of the vendor's keys has signed the licence."""


BY_REASON: dict[str, type[SeatkeeperError]] = {
    "no_seats": NoSeatsError,
    "no_feature": NoFeatureError,
    "unreachable": UnreachableError,
    "not_genuine": NotGenuineError,
}
