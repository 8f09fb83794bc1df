"""Users files in which each user has one policy, and its name as key and secret."""

from iam_roles import policy

STREAM = "arn:aws:kinesis:*:*:stream/"


def keys(user: str) -> tuple[str, str, None]:
    return (user, user, None)


def users_with(**statements: list[dict[str, object]]) -> dict[str, object]:
    users = [{"name": one, "policies": [one], "keys": [{"access_key": one, "secret_key": one}]} for one in statements]
    return {"users": users, "policies": {name: policy(*own) for name, own in statements.items()}}
