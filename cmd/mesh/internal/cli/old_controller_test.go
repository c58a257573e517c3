package cli

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestErrorReasonIsInferredOnlyForOlderControllers(t *testing.T) {
	t.Parallel()
	notFound := func(message string) error { return &api.Error{Code: api.CodeNotFound, Message: message} }
	invalid := func(message string) error { return &api.Error{Code: api.CodeInvalidInput, Message: message} }
	for _, test := range []struct {
		err  error
		want string
	}{
		{&api.Error{Code: api.CodeNotFound, Message: "node n1 not found", Reason: api.ReasonUnknownMethod, Subject: "a/b"}, "UnknownMethod a/b"},
		{fmt.Errorf("plan: %w", api.NoNode("n1")), "UnknownNode n1"},
		{notFound("unknown method backups/list"), "UnknownMethod backups/list"},
		{notFound("there is no method backups/list"), "UnknownMethod backups/list"},
		{invalid("/previous: unknown field"), "UnknownField /previous"},
		{notFound("node n1 not found"), "UnknownNode n1"},
		{notFound("there is no node n1"), "UnknownNode n1"},
		{notFound("there is no node n1 to replace"), ""},
		{notFound("there is no snapshot in backups/shop"), ""},
		{invalid("/previous: duplicate field"), ""},
		{invalid("node n1 not found"), ""},
		{errors.New("node n1 not found"), ""},
		{nil, ""},
	} {
		got := ""
		for _, reason := range []string{api.ReasonUnknownMethod, api.ReasonUnknownField, api.ReasonUnknownNode} {
			if subject, ok := ErrorSubject(test.err, reason); ok {
				got += reason + " " + subject
			}
		}
		if got != test.want {
			t.Errorf("%v: reason = %q, want %q", test.err, got, test.want)
		}
	}
}
