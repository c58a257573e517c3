package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	t.Setenv("TMPDIR", "") // the default of --dir depends on TMPDIR and appears in the generated manual
	manual.Check(t, rootCommand(), "../../docs/reference/mesh-catalogue.md")
}

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
