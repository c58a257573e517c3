package main

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	t.Setenv("BUILDKIT_HOST", "") // keep the local environment out of the documented --buildkit default
	manual.Check(t, rootCommand(&options{}), "../../docs/reference/mesh-builder.md")
}

func TestHelp(t *testing.T) {
	manual.CheckHelp(t, func() *cobra.Command { return rootCommand(&options{}) })
}
