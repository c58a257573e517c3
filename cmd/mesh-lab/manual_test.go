package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	t.Setenv("MESH_LAB", "") // keep the local environment out of the documented --name default
	manual.Check(t, rootCommand(), "../../docs/reference/mesh-lab.md")
}

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
