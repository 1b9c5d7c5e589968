"""Chooses the next part for the time that remains."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Candidate:
    name: str
    # The number of commits since its last pass.
    age: float
    seconds: float


def fitting(candidates: list[Candidate], seconds: float) -> list[Candidate]:
    """Gives the time to the oldest candidates first, and returns those that have got time in their original order."""
    chosen = []
    for candidate in sorted(candidates, key=lambda candidate: -candidate.age):
        if candidate.seconds <= seconds:
            chosen.append(candidate)
            seconds -= candidate.seconds
    return [candidate for candidate in candidates if candidate in chosen]


def take_next(candidates: list[Candidate], seconds: float) -> Candidate | None:
    """Removes the next candidate from the list, with all candidates before it.

    Their order never changes, because a part can leave the shared lab unfit for the earlier parts. The choice is made again after
    each part, so a part that was slower than recorded takes its time from the newest candidates.
    """
    chosen = fitting(candidates, seconds)
    if not chosen:
        return None
    del candidates[: candidates.index(chosen[0]) + 1]
    return chosen[0]
