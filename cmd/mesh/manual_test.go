package main

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	manual.Check(t, rootCommand(&cli.App{}), "../../docs/reference/cli.md")
}

func TestHelp(t *testing.T) {
	manual.CheckHelp(t, func() *cobra.Command { return rootCommand(&cli.App{}) })
}
