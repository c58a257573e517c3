package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) { manual.Check(t, (&app{}).rootCommand(), "../../docs/reference/cli.md") }

func TestHelp(t *testing.T) { manual.CheckHelp(t, (&app{}).rootCommand) }
