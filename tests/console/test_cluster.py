"""The Cluster page, and the console while nodes die."""

from harness import nodes
from playwright.sync_api import expect


def test_backups_and_the_archive(console, db):
    db.execute("BACKUP")
    expect(console.card("Backups and archive")).to_contain_text("ago")
    expect(console.card("Backups and archive")).to_contain_text("Archive lag")
    expect(console.card("Backups and archive")).to_contain_text("the disks of a majority")
    expect(console.card("Caches")).to_contain_text("columns")
    console.click("List backups")
    expect(console.card("Stored backups").get_by_role("cell").first).to_be_visible()


def test_nodes_die(tab, tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path) as cluster:
        leader = cluster.leader()
        follower = leader % 3 + 1
        console = tab(cluster.node(follower).http)
        page = console.page
        console.log_in()
        expect(page.get_by_role("definition").first).to_contain_text("3 of 3")
        console.run("CREATE TABLE t (a int)")
        console.run("BEGIN; INSERT INTO t VALUES (1)")
        console.open("Cluster")

        cluster.kill(leader)
        expect(
            console.card("Nodes").get_by_role("row").filter(has_text=f":{cluster.node(leader).rpc}")
        ).to_contain_text("down")
        expect(page.get_by_role("definition").first).to_contain_text("2 of 3")
        # The lost transaction must not seem to commit in a new session.
        console.run("COMMIT")
        expect(page.get_by_role("alert")).to_be_visible()
        console.run("SELECT count(*) FROM t")
        expect(page.get_by_role("cell")).to_have_text("0")

        console.open("Cluster")
        expect(console.card("Nodes")).to_be_visible()
        cluster.kill(follower)
        expect(page.get_by_role("alert")).to_contain_text("does not answer")
        expect(page.get_by_role("alert")).to_contain_text("These figures are from")

        cluster.start(follower)
        cluster.start(leader)
        expect(page.get_by_role("alert")).to_contain_text("log in again")
        cluster.wait_whole(3)
        console.log_in()
        expect(page.get_by_role("definition").first).to_contain_text("3 of 3")
