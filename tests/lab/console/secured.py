"""Three nodes with logins and ACLs, and tabs that are signed in to them."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Browser

from lab.console.browser import Tab, console
from lab.console.shop import KEEPS_DELETED
from lab.monitoring import Lab, three_nodes

ADMIN_PASSWORD = "the password of admin"


@contextmanager
def secured_nodes(*config: str) -> Iterator[Lab]:
    """They are not started yet. Commands run as the administrator."""
    with three_nodes(KEEPS_DELETED, "authorizer.class.name=StandardAuthorizer", *config) as lab:
        for name, text in ("secret", "the secret of all nodes"), ("admin", ADMIN_PASSWORD):
            (lab.home / name).write_text(text)
            (lab.home / name).chmod(0o600)
        for node in lab.cluster.nodes:
            node.config.append(f"listeners=SASL_PLAINTEXT://{node.bootstrap}")
            node.config += [f"cluster.secret.file={lab.home}/secret", f"admin.password.file={lab.home}/admin", f"audit.log={lab.home}/audit-{node.number}"]
        os.environ.update(OTTLA_USER="admin", OTTLA_PASSWORD_FILE=f"{lab.home}/admin")
        yield lab


def sign_in(tab: Tab, user: str, password: str) -> None:
    tab.fill(user=user, password=password)
    tab.click("Sign in")
    tab.says(user, ".who")


@contextmanager
def signed_in(browser: Browser, address: str, user: str = "admin", password: str = ADMIN_PASSWORD) -> Iterator[Tab]:
    """A tab whose calls may fail. Other errors in the page still fail the proof."""
    with console(browser, address) as tab:
        tab.open("topics")
        sign_in(tab, user, password)
        yield tab
        tab.errors[:] = [error for error in tab.errors if not error.startswith("Failed to load resource")]
