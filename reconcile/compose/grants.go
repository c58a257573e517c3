package compose

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
	"github.com/mesh-control/mesh/schema"
)

// NeededGrants returns the access to the node that an operator must grant before a manifest is deployed. Only Compose
// modules need any, because their author is often a stranger. In an environment, its permissions apply instead.
func NeededGrants(document schema.Manifest) []string {
	if document.Compose == nil || document.Source.Environment != "" {
		return nil
	}
	return isolation.Grants(document)
}

var shellWord = regexp.MustCompile(`^[\w./:=-]+$`)

// QuoteGrant returns a grant as one word of a shell command. The module's author chose its text.
func QuoteGrant(name string) string {
	if shellWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// GrantCommand returns the command with which an operator gives grants.
func GrantCommand(module string, grants []string) string {
	command := "mesh module grant " + module
	for _, name := range grants {
		command += " " + QuoteGrant(name)
	}
	return command
}

// checkGrants checks a module's expanded resources against its grants.
func (e referenceExpander) checkGrants(resources []schema.Resource) *api.Blocked {
	document := e.document
	document.Module, document.Resources = e.module, resources
	missing := slices.DeleteFunc(NeededGrants(document), func(name string) bool { return slices.Contains(e.input.Mesh.Granted[e.module], name) })
	if len(missing) == 0 {
		return nil
	}
	return &api.Blocked{
		Module: e.module, Reason: NotGranted,
		Message: fmt.Sprintf("its Compose file asks for access to the node or to other modules that no operator has granted: %q", missing),
		Remedy:  "remove that from the file or, if you trust its authors, run " + GrantCommand(e.module, missing),
	}
}
