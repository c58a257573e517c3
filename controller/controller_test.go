package controller

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestHelp(t *testing.T) {
	manual.CheckHelp(t, func() *cobra.Command { return newRootCommand(nil) })
}
