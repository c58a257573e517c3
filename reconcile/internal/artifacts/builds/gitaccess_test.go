package builds

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestGitTokenIsNotStoredAsIdempotentResponse(t *testing.T) {
	methods := new(Builds).apiMethods()
	i := slices.IndexFunc(methods, func(m extension.Method) bool { return m.Name == api.RepositoryGitAccess.Method })
	if i < 0 || !methods[i].Options.Secret {
		t.Errorf("%s is not registered with Options.Secret", api.RepositoryGitAccess.Method)
	}
}
