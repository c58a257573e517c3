package main

import "testing"

func TestFormatAsTheOutputFileIsRefused(t *testing.T) {
	newMesh(t).run("export", "-o", "json").wantExit(exitUsage).wantStderr("-o ./json")
}
