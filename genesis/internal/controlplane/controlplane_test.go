package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// fakeController fails the first call with err, if that is set. It then returns the release, and each state of the node in turn.
type fakeController struct {
	err     error
	release api.Release
	states  []api.Node
}

func (c *fakeController) Post(_ context.Context, path string, _ []byte) ([]byte, error) {
	if err := c.err; err != nil {
		c.err = nil
		return nil, err
	}
	if path == api.ReleaseWatch.Path() {
		return json.Marshal(c.release)
	}
	node := c.states[0]
	c.states = c.states[1:]
	return json.Marshal(api.NodeShowOut{Node: node})
}

var (
	succeeded   = api.Release{State: api.ReleaseSucceeded}
	applied     = api.Node{Pushed: 2, Applied: 2, Outcome: api.NodeApplied}
	withRelease = api.NodePush{Node: "n1", State: api.NodePushed, Release: 7}
)

func TestAwaitAppliedReturnsTheResultOfAPush(t *testing.T) {
	t.Parallel()
	waiting := api.Node{Pushed: 2, Applied: 1}
	rolledBack := api.Node{Pushed: 2, Applied: 1, Outcome: api.NodeRolledBack, Cause: "it exited"}
	for name, c := range map[string]struct {
		push       api.NodePush
		controller fakeController
		want       string
	}{
		"late report":    {withRelease, fakeController{release: succeeded, states: []api.Node{waiting, applied}}, "<nil>"},
		"late failure":   {withRelease, fakeController{release: succeeded, states: []api.Node{waiting, rolledBack}}, "rolled-back: it exited"},
		"failed release": {withRelease, fakeController{release: api.Release{State: api.ReleaseFailed, Message: "no image"}}, "no image"},
		"no release":     {api.NodePush{State: api.NodePushed}, fakeController{states: []api.Node{applied}}, "<nil>"},
		"outdated plan":  {api.NodePush{State: api.PushConflict}, fakeController{}, "conflict"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := awaitApplied(t.Context(), &c.controller, []api.NodePush{c.push}); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("error = %v, want %q", err, c.want)
			}
		})
	}
}

func TestAwaitAppliedRetriesOnlyALostConnection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err     error
		retried bool
	}{
		"lost connection":     {fmt.Errorf("%w: EOF", apiclient.ErrUnreachable), true},
		"stopping controller": {&api.Error{Code: api.CodeUnavailable}, true},
		"refused token":       {&api.Error{Code: api.CodeUnauthenticated}, false},
		"missing permission":  {&api.Error{Code: api.CodeForbidden}, false},
		"forgotten node":      {&api.Error{Code: api.CodeNotFound}, false},
		"invalid response":    {errors.New("invalid JSON"), false},
	} {
		t.Run(name, func(t *testing.T) {
			want := c.err
			if c.retried {
				want = nil
			}
			controller := &fakeController{err: c.err, release: succeeded, states: []api.Node{applied}}
			if err := awaitApplied(t.Context(), controller, []api.NodePush{withRelease}); !errors.Is(err, want) {
				t.Errorf("error = %v, want %v", err, want)
			}
		})
	}
}
