package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// failOnce is a controller that fails the first call, and then reports that the push is applied.
type failOnce struct{ err error }

func (c *failOnce) Post(context.Context, string, []byte) ([]byte, error) {
	if err := c.err; err != nil {
		c.err = nil
		return nil, err
	}
	return json.Marshal(api.DeliveryWatchOut{Done: true, Nodes: []api.NodePush{{Node: "n1", State: api.NodeApplied}}})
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
			if err := awaitApplied(t.Context(), &failOnce{c.err}, map[string]int64{"n1": 1}); !errors.Is(err, want) {
				t.Errorf("error = %v, want %v", err, want)
			}
		})
	}
}
