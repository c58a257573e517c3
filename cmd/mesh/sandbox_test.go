package main

import (
	"bytes"
	"errors"
	"math"
	"os"
	"strings"
	"testing"
)

func TestSandboxFlagReplacesTheModule(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for command, want := range map[string]string{
		"exec --sandbox= -- true":        "is empty",
		"exec --sandbox a shop -- true":  "expected only --",
		"cp --sandbox a . shop:/data":    "expected one :/PATH",
		"port-forward --sandbox a ci 80": `invalid port "ci"`,
		"sandbox run ci make":            "followed by --",
	} {
		o.run(strings.Fields(command)...).wantExit(exitUsage).wantStderr(want)
	}
}

func TestSandboxRunOmitsIgnoredFiles(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	err = root.MkdirAll("src/app", 0o700)
	for name, text := range map[string]string{".gitignore": "key", "key": "the password", "src/.env": "the password", "src/app/main.c": "the source"} {
		err = errors.Join(err, root.WriteFile(name, []byte(text), 0o600))
	}
	source, listErr := listWorkingFiles(t.Context(), root, t.Output())
	if err := errors.Join(err, listErr); err != nil {
		t.Fatal(err)
	}
	var sent bytes.Buffer
	err = source.Send(&sent, nil)
	if source, password := strings.Contains(sent.String(), "the source"), strings.Contains(sent.String(), "the password"); !source || password {
		t.Errorf("sent the source: %v, and the password: %v, with the error %v; want only the source", source, password, err)
	}
}

func TestDownloadRefusesAnEndlessFile(t *testing.T) {
	check := checkRoomIn(t.TempDir())
	if small, endless := check(1), check(math.MaxInt64); small != nil || endless == nil {
		t.Errorf("room for a small file: %v, and for an endless one: %v; want only the second to fail", small, endless)
	}
}
