"""Promotes a secured staging cluster to production, while applications use both."""

import signal
from contextlib import ExitStack
from pathlib import Path

import ottla
import pytest

from system.harness.wait import wait_until

from .application import Application
from .site import Site, changes

pytestmark = pytest.mark.apply

DRIFT = 3
TEAMS = "billing", "shop"
# Enough changes that a run can be killed between the first and the last.
REGIONS = {f"shop.region-{number}" for number in range(20)}
ORDER_WITH_NOTE = '{"note": "gift"}'


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def change_staging(staging: Site) -> None:
    """Changes every kind of resource that the running applications use."""
    team, access = staging.declare("team.toml", "shop"), staging.declare("access.toml", "shop")
    edit(team, '"30d"', '"14d"')
    edit(team, '"20s"', '"25s"')
    edit(team, '["kafka", "ottla"]', '["kafka", "ottla", "phone"]')
    edit(team, "push = {", "push = { concurrency = 3,")
    edit(team, '"properties": {', '"properties": {"note": {"type": "string"}, ')
    regions = "".join(f'[topics."{it}"]\n[queues."{it}"]\n' for it in REGIONS)
    changes(
        staging.cli_of("shop"), team, staging.write("regions.toml", regions), "--allow=shop.orders"
    )
    edit(access, '"10MiB"', '"20MiB"')
    edit(access, '"shop.cards"', '"shop.region-0"')
    # The new grant must take effect before the old one is removed.
    edit(access, '["read", "write"]', '"all"')
    changes(staging.cli, access)


def kill_part_way(site: Site, path: Path) -> None:
    client = site.connect("shop-deploy")
    process = site.cli.spawn("apply", path, "--allow=shop.orders")

    def has_begun() -> bool:
        # The process runs only between the checks, so it cannot finish during a slow one.
        process.check_running()
        process.send_signal(signal.SIGSTOP)
        if REGIONS.intersection(client.list_topics()):
            return True
        process.send_signal(signal.SIGCONT)
        return False

    try:
        wait_until("the first new topic", has_begun, interval=0.01)
    finally:
        process.kill()


def verify(staging: Site, production: Site, applications: list[Application]) -> None:
    assert production.export() == (export := staging.export())
    for site in staging, production:
        assert not changes(site.cli, site.save(export))
    for application in applications:
        application.verify()


def test_staging_is_promoted_under_load(tmp_path: Path, stack: ExitStack) -> None:
    staging = Site(tmp_path / "staging", 3, stack)
    production = Site(tmp_path / "production", 5, stack)
    applications = []
    for site, team in (staging, "billing"), (staging, "shop"), (production, "billing"):
        site.add_team(team)
        applications.append(Application(site, team))
    for application in applications:
        application.verify()

    # The first promotion adds one team, and leaves the other alone.
    path = production.save(staging.export())
    planned = changes(production.cli, path, "--dry-run", status=DRIFT)
    assert not any("billing" in it for it in planned)
    assert changes(production.cli, path) == planned
    applications.append(shop := Application(production, "shop"))
    verify(staging, production, applications)
    # Equal exports would not reveal a setting that both omit.
    assert not changes(production.cli, production.declare("access.toml", "shop"))
    assert not changes(production.cli_of("shop"), production.declare("team.toml", "shop"))
    client = production.connect("shop-app")
    client.send("shop.balances", "7", key="ada")
    assert (balance := client.keys("shop.balances").get("ada")) and balance.text() == "7"
    for invalid in '{"number": "one"}', ORDER_WITH_NOTE:
        with pytest.raises(ottla.InvalidRequestError):
            client.send("shop.orders", invalid)
    with pytest.raises(ottla.AccessDeniedError):
        client.send("shop.cards", "denied")

    # The second one shortens a retention, so it changes nothing without consent.
    change_staging(staging)
    path, before = production.save(staging.export()), production.export()
    assert b"--allow" in production.cli.run("apply", path, status=1).stderr
    assert production.export() == before

    planned = changes(production.cli, path, "--dry-run", status=DRIFT)
    victim = production.cli.json("topic", "describe", "shop.orders")["partitions"][0]["leader"]
    kill_part_way(production, path)
    production.cluster.kill(victim)
    for application in applications:
        if application.site is production:
            del application.sessions[victim]
    assert set() < changes(production.cli, path, "--allow=shop.orders") < planned
    verify(staging, production, applications)
    client = production.connect("shop-app")
    client.send("shop.orders", ORDER_WITH_NOTE)
    client.send("shop.cards", "allowed")
    with pytest.raises(ottla.AccessDeniedError):
        client.send("shop.region-0", "denied")

    # A new password does end sessions, which shows that the checks above can fail.
    shop.running.close()
    production.write("secrets/shop-app.password", "the rotated password")
    assert len(changes(production.cli, path)) == 1
    wait_until(
        "the end of the sessions", lambda: any(it.is_open() for it in shop.sessions.values()), False
    )


def test_each_team_changes_only_its_own_prefix(tmp_path: Path, stack: ExitStack) -> None:
    site = Site(tmp_path, 3, stack)
    for team in TEAMS:
        site.add_team(team)
    before = site.export()
    for team, other in TEAMS, TEAMS[::-1]:
        cli, own = site.cli_of(team), site.declare("team.toml", team)
        assert not changes(cli, own)
        export = cli("export")
        assert f"{team}.orders-value" in export and f"{other}." not in export
        assert not changes(cli, site.write("own.toml", export))

        # One forbidden change also prevents the permitted one.
        edit(own, '"30d"', '"60d"')
        for forbidden in (
            f'[topics."{other}.new"]',
            f'[queues."{other}.invoices"]\nabsent = true',
            f'[queues."{team}.copy"]\ntopics = "{other}.orders"',
            f'[schemas."{other}.orders-value"]\ncompatibility = "NONE"',
            f"[users.{team}-deploy]\nsuperuser = true",
            f'[quotas."user:{team}-app"]\nproducer_byte_rate = "1GiB"',
        ):
            path = site.write("forbidden.toml", forbidden)
            cli("apply", own, path, "--allow=*", status=1)
            assert site.export() == before, forbidden
