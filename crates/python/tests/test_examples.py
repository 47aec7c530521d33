"""The examples, run as their first lines say."""

from support import EXAMPLES, free_address


def test_three_terminals(python):
    seed = free_address()
    terminals = [python(EXAMPLES / "three_terminals.py", seed) for _ in range(3)]
    names = [terminal.expect("I am").split()[-1] for terminal in terminals]
    for terminal in terminals:
        terminal.expect(*(f"{name} alive" for name in names))
    terminals[0].kill()
    for terminal in terminals[1:]:
        terminal.expect(f"{names[0]} failed")
