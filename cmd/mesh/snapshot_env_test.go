package main

import (
	"os"
	"strings"
	"testing"
)

func TestLongEnvFileEditsAreNamed(t *testing.T) {
	p := newSnapshotPipeline(t)
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", "services: {web: {image: 'tiny:${TAG}', env_file: .env}}")
	write(".env", "TAG=1\nSECRET_KEY=k3$canary!p\n")
	p.runAndRecordOutput("launch", "--name", "shop", "-y").wantExit(exitUsage).wantStderr("dropped from SECRET_KEY;")
	write(".env", "TAG=1\nSECRET_KEY='k3$canary!p'\nAPP_DEBUG=true\n")
	p.runAndRecordOutput("launch", "--name", "shop", "-y").wantExit(exitDone)
	if strings.Contains(p.output.String(), "canary") {
		t.Errorf("a value is in the output:\n%s", p.output.String())
	}
	p.run("config", "get", "shop", "SECRET_KEY").wantStdout("k3$canary!p\n")
	p.run("config", "get", "shop", "APP_DEBUG").wantExit(exitFailed)

	write(".env", "TAG=2\nADDED=1\n")
	p.run("deploy", "shop", "-y").wantExit(exitDone).wantStderr("including ADDED,", "mesh launch --env-file .env", "mesh launch --plain TAG")
	p.run("launch", "--env-file", ".env", "--plain", "TAG", "-y").wantExit(exitDone)
	p.run("config", "get", "shop", "ADDED").wantStdout("1\n")
	p.run("module", "show", "shop", "--source").wantStdout(`"TAG": "2"`)
}
