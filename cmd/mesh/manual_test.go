package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/manual"
)

func TestManual(t *testing.T) { manual.Check(t, (&app{}).rootCommand(), "../../docs/reference/cli.md") }
