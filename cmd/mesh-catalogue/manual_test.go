package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/manual"
)

func TestManual(t *testing.T) {
	t.Setenv("TMPDIR", "") // affects a flag's default
	manual.Check(t, rootCommand(), "../../docs/reference/mesh-catalogue.md")
}

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
