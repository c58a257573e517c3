package compose

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// secretMarker stands in for each ${…} secret reference while a template's other references are expanded.
// The marker is random so that it cannot collide with the template's own text. It never reaches the finished
// declaration.
var secretMarker = rand.Text()

// secretReferences lists the references to secret values in a container's env and files.
func secretReferences(resource schema.Resource) []schema.Reference {
	var all []schema.Reference
	add := func(text string) {
		references, _ := schema.References(text) // syntax errors are reported when the text is expanded
		all = append(all, slices.DeleteFunc(references, func(r schema.Reference) bool { return r.SecretKey() == "" })...)
	}
	for _, value := range resource.Env {
		add(value)
	}
	for _, file := range resource.Files {
		if file.Content != nil {
			add(*file.Content)
		}
	}
	if resource.ExpandCommand {
		for _, command := range resource.Commands() {
			for _, word := range *command {
				add(word)
			}
		}
	}
	return all
}

// CredentialsUsed returns the sorted names of the provisions (required services) whose credentials a module
// uses, either as a credential file or in a ${…} reference.
func CredentialsUsed(document schema.Manifest) []string {
	names := slices.Collect(maps.Keys(document.Secrets))
	for _, resource := range document.Resources {
		for _, reference := range secretReferences(resource) {
			if reference.Kind == schema.RefProvision {
				names = append(names, reference.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// referencedSecrets returns the sealed values that a resource refers to, or nil if there are none.
func (e referenceExpander) referencedSecrets(resource schema.Resource) map[string]schema.Sealed {
	var used map[string]schema.Sealed
	for _, reference := range secretReferences(resource) {
		if sealed, ok := e.sealedValues[reference.SecretKey()]; ok {
			if used == nil {
				used = map[string]schema.Sealed{}
			}
			used[reference.SecretKey()] = sealed
		}
	}
	return used
}

// expandNonSecretReferences expands the ${…} references in text, but leaves references to secrets for the
// host to expand later. It escapes the rest of the result, so that the host expands nothing else.
func (e referenceExpander) expandNonSecretReferences(text string) (string, *api.Blocked) {
	var deferred []schema.Reference
	expanded, blocked := e.expandWithLookup(text, func(reference schema.Reference) (string, *api.Blocked) {
		if _, sealed := e.sealedValues[reference.SecretKey()]; !sealed {
			return e.lookupReference(reference)
		}
		deferred = append(deferred, reference)
		return secretMarker, nil
	})
	if blocked != nil {
		return "", blocked
	}
	return e.restoreReferences(expanded, deferred)
}

// restoreReferences escapes expanded text, and replaces each marker in it with the next of the deferred references.
func (e referenceExpander) restoreReferences(expanded string, deferred []schema.Reference) (string, *api.Blocked) {
	var out strings.Builder
	for _, reference := range deferred {
		var literal string
		literal, expanded, _ = strings.Cut(expanded, secretMarker)
		if strings.HasSuffix(literal, "$") {
			return "", &api.Blocked{
				Module: e.module, Reason: SettingInvalid,
				Message: fmt.Sprintf("secret reference %s cannot directly follow a value that ends in \"$\"", reference),
				Remedy:  "change the setting, or separate the two references in module.json",
			}
		}
		out.WriteString(schema.Escape(literal) + reference.String())
	}
	return out.String() + schema.Escape(expanded), nil
}
