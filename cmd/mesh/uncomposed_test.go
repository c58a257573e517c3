package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestPushFailsIfADeclarationCannotBeComputed(t *testing.T) {
	checkPushOfUncomposedNode(t, func(context.Context) {}, "cannot compute the declaration of n1: ")
}

func TestLongPushFailsIfADeclarationTakesTooLong(t *testing.T) {
	checkPushOfUncomposedNode(t, func(ctx context.Context) { <-ctx.Done() }, "the declaration of n1 is still being computed")
}

// checkPushOfUncomposedNode breaks a plugin's part of the composition, which calls delay first.
func checkPushOfUncomposedNode(t *testing.T, delay func(context.Context), want string) {
	var broken atomic.Bool
	section := func(ctx context.Context, _ *extension.Context, _ extension.Node) (extension.Section, error) {
		if !broken.Load() {
			return extension.Section{}, nil
		}
		delay(ctx)
		return extension.Section{}, errors.New("the rack list is unavailable")
	}
	m := newMesh(t, func(c *reconcile.Config) {
		c.Plugins = append(c.Plugins, extension.Plugin("racks", extension.Extension{Section: section}))
	})
	startFakeHost(m.Join("n1"), applySucceeds)
	m.Hold(builtResult("web", "1", nil))
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("node", "label", "n1", "stage=test", "site=home").wantExit(exitDone)

	broken.Store(true)
	defer broken.Store(false)
	m.Hold(builtResult("web", "2", nil))
	promote := []string{"promote", "web", "--from", "stage=test", "--to", "site=home", "-y"}
	for _, command := range [][]string{{"push", "--behind", "-y"}, {"plan"}, promote} {
		if r := m.run(command...); r.code != exitBlocked || !strings.Contains(r.stderr, want) {
			t.Errorf("mesh %v exited with %d and printed %q, want %d and %q", command, r.code, r.stdout+r.stderr, exitBlocked, want)
		}
	}
}
