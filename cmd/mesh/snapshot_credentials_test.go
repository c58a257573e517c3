package main

import (
	"os"
	"testing"
)

func TestLongDeployLeavesOutTheFilesOfMeshCommands(t *testing.T) {
	p := newSnapshotPipeline(t)
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", "services: {web: {image: 'tiny:1'}}")
	p.run("launch", "--name", "site", "-y").wantExit(exitDone)

	write("recovery.key", p.run("backup", "key").wantExit(exitDone).stdout)
	p.run("operator", "add", "ci", "--role", "maintainer", "--on", "module/site", "--days", "90", "--out", "ci.json").wantExit(exitDone)
	write("compose.yaml", "services: {web: {image: 'tiny:2'}}")
	p.run("deploy", "-y").wantExit(exitDone).
		wantStderr("uploading 2 files", "ci.json (a context file), recovery.key (a recovery key)")
}
