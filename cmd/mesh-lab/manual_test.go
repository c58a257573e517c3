package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/manual"
)

func TestHelp(t *testing.T) { manual.CheckHelp(t, rootCommand) }
