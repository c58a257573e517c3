package controller

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/manual"
)

func TestManual(t *testing.T) {
	manual.Check(t, newRootCommand(nil), "../docs/reference/mesh-controller.md")
}
