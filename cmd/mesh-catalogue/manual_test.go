package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/manual"
)

func TestManual(t *testing.T) {
	t.Setenv("TMPDIR", "") // keep the local environment out of the documented --dir default
	manual.Check(t, rootCommand(), "../../docs/reference/mesh-catalogue.md")
}

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
