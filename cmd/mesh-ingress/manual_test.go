package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	manual.Check(t, rootCommand(), "../../docs/reference/mesh-ingress.md")
}

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
