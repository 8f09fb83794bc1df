"""How proofs print what they have counted."""


def table(rows):
    """Lines of names and figures."""
    width = max(len(name) for name, _ in rows)
    return "\n".join(f"  {name:<{width}}  {figure}" for name, figure in rows)
