package main

import (
	"strings"
	"testing"
)

// The repository has the same files as the snapshot, so the module is not behind when it changes its source.
func TestLongTakeoverNeedsOneConfirmation(t *testing.T) {
	p := newSnapshotPipeline(t)
	shell := initShopCheckout(t)
	shell(`echo '{"name": "shop", "compose": {"files": ["compose.yaml"]}, "own-secrets": {"key": {}}}' >module.json; git commit -qam key`)
	p.run("launch", "-y").wantExit(exitDone)
	shell("git push -qf " + p.repo.Bare + " main main:staging")
	add := []string{"repo", "add", p.repo.URL(), "--ref", "staging", "--env", "staging"}
	p.run(add...).wantExit(exitDone).wantStderr("shop keeps its snapshot")
	p.run("why", "shop").wantStdout("--confirm shop")
	p.run(append(add, "--confirm", "shop")...).wantExit(exitDone).wantStderr("shop now comes from")

	shell("sed -i s/tiny:1/tiny:2/ compose.yaml; git commit -qam two; git push -q " + p.repo.Bare + " main")
	p.run("deploy", "shop", "-y", "--no-backup").wantExit(exitDone)
}

func TestLongPrintedTakeoverKeepsTheWatchedRef(t *testing.T) {
	p := newSnapshotPipeline(t)
	shell := initShopCheckout(t)
	p.run("launch", "-y").wantExit(exitDone)
	shell("git push -qf " + p.repo.Bare + " main:stable")
	p.run("repo", "add", p.repo.URL(), "--ref", "stable").wantExit(exitDone).wantStderr("mesh repo add " + p.repo.URL() + " --confirm shop")
	p.run("behind").wantStderr("--confirm shop")
	p.run("doctor").wantStdout("fix: mesh repo add " + p.repo.URL() + " --confirm shop")
	p.run("repo", "add", p.repo.URL(), "--confirm", "shop").wantExit(exitDone).wantStderr("shop now comes from")
	p.run("repo", "ls").wantStdout("stable")
	if history := p.run("history", "shop").wantStdout(shell("git log --format='%h %s' --abbrev=7")).stdout; strings.Contains(history, "Snapshot of") {
		t.Errorf("history = %q, want the checkout's commit", history)
	}
}
