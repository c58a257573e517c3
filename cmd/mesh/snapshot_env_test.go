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
	p.runAndRecordOutput("launch", "--name", "shop", "-y").wantExit(exitDone)
	p.runAndRecordOutput("config", "import", "shop", ".env").wantExit(exitDone)
	if text := p.output.String(); strings.Contains(text, "canary") || strings.Count(text, "dropped from SECRET_KEY") != 2 {
		t.Errorf("want two warnings about SECRET_KEY, without its value, in:\n%s", text)
	}

	write(".env", "TAG=2\nADDED=1\n")
	p.run("deploy", "shop", "-y").wantExit(exitDone).wantStderr("including ADDED,", "mesh config import shop .env", "mesh launch --plain TAG")
	p.run("launch", "--plain", "TAG", "-y").wantExit(exitDone)
	p.run("module", "show", "shop", "--source").wantStdout(`"TAG": "2"`)
}
