package guards

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
)

// contextValues maps each file that may store a value in a context to its reason.
var contextValues = map[string]string{
	"catalogue/source/gitserve/secure.go":                "net/http passes a connection to its handler only in the context",
	"internal/network/ingress/balancer.go":               "net/http passes a connection to its handler only in the context",
	"internal/git/dial.go":                               "go-git passes only the context to its dialer",
	"internal/store/count.go":                            "pgx passes only the context to its tracer",
	"registry/upstream.go":                               "released API",
	"reconcile/internal/protocol/admission/admission.go": "the client's address describes the HTTP request",
	"reconcile/internal/machines/streams/session.go":     "the package passes an HTTP connection to its own methods, which refuse a call without one",
}

// No signature shows a value in a context, and a call that lacks it silently behaves otherwise.
func TestContextsCarryNoControlValues(t *testing.T) {
	t.Parallel()
	var found []string
	for dir, p := range listPackages(t) {
		for _, name := range p.GoFiles {
			file := path.Join(dir, name)
			if dir == p.ImportPath { // the root package
				file = name
			}
			if strings.Contains(golden.Read(t, file), "context.WithValue(") {
				found = append(found, file)
			}
		}
	}
	for _, file := range found {
		if contextValues[file] == "" {
			t.Errorf("%s stores a value in a context; pass an argument, or add a field in reconcile/internal/contract/parent", file)
		}
	}
	for file := range contextValues {
		if !slices.Contains(found, file) {
			t.Errorf("remove the unused exception %q", file)
		}
	}
}
