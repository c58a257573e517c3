package apiclient

import (
	"context"
	"errors"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

type refusingController struct{ err error }

func (c refusingController) Post(context.Context, string, []byte) ([]byte, error) { return nil, c.err }

func TestCheckUpgradableTellsAnOldControllerFromOtherErrors(t *testing.T) {
	t.Parallel()
	forbidden := &api.Error{Code: api.CodeForbidden}
	for name, c := range map[string]struct{ response, want error }{
		"has the method":   {&api.Error{Code: api.CodeInvalidInput}, nil},
		"lacks the method": {&api.Error{Code: api.CodeNotFound}, ErrTooOldToUpgrade},
		"refuses a caller": {forbidden, forbidden},
		"is unreachable":   {ErrUnreachable, ErrUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			if err := CheckUpgradable(t.Context(), refusingController{c.response}); !errors.Is(err, c.want) {
				t.Errorf("error = %v, want %v", err, c.want)
			}
		})
	}
}
