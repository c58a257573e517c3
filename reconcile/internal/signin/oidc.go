package signin

import (
	"net/http"

	"github.com/mesh-control/mesh/reconcile/api"
)

var errNoProvider = &api.Error{Code: api.CodeNotFound, Message: "no OIDC provider is configured", Remedy: "see mesh oidc set --help"}

// StartOIDC sets a short-lived cookie on w and returns the provider's URL, to which the caller must redirect
// the browser. next is the local path that [Service.FinishOIDC] returns; anything else is replaced by "/".
func (s *Service) StartOIDC(w http.ResponseWriter, r *http.Request, next string) (redirect string, err error) {
	return "", errNoProvider
}

// FinishOIDC handles the provider's redirect to [CallbackPath]. It starts a session, sets its cookie on w and
// returns the path that was given to [Service.StartOIDC].
func (s *Service) FinishOIDC(w http.ResponseWriter, r *http.Request) (next string, err error) {
	return "", errNoProvider
}
