package compose

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// referenceExpander resolves the ${…} references in one module's resources.
type referenceExpander struct {
	*composer
	module   string
	resource string // qualified ID of the resource being expanded
	document schema.Manifest
	settings map[string]string
	given    map[string]string // the settings that an operator has set
	bindings map[string]Binding
	// sealedValues are the module's secrets and credentials, by [schema.Reference.SecretKey].
	sealedValues map[string]schema.Sealed
}

// lookupReference returns the value of a ${…} reference that does not name a secret.
func (e referenceExpander) lookupReference(reference schema.Reference) (string, *api.Blocked) {
	name := reference.Name
	switch reference.Kind {
	case schema.RefSetting:
		if value, ok := e.settings[name]; ok {
			return value, nil
		}
		if _, ok := e.document.Settings[name]; ok {
			return "", &api.Blocked{
				Module: e.module, Reason: SettingMissing,
				Message: fmt.Sprintf("setting %q has neither a value nor a default", name),
				Remedy:  fmt.Sprintf("mesh assign %s --node %s --set %s=…", e.module, e.node.Name, name), Set: name + "=…",
			}
		}
	case schema.RefNode:
		return e.resolveNodeReference(reference.Field), nil
	case schema.RefModule:
		if reference.Field == "commit" {
			return e.document.Source.Commit, nil
		}
		text, err := e.moduleNodesJSON(e.module)
		if err != nil {
			return "", e.unknownReferenceError(err.Error())
		}
		return text, nil
	case schema.RefRoute:
		return e.routeField(reference)
	case schema.RefProvision:
		if value, ok := e.provisionField(name, reference.Field); ok {
			return value, nil
		}
	case schema.RefSecret:
		if path := cmp.Or(e.document.OwnSecrets[name].Path, e.document.Secrets[name]); path != "" && reference.Field == "path" {
			return path, nil
		}
	}
	return "", e.unknownReferenceError(reference.String() + " is not a setting, provision or secret that the module can use here")
}

func (e referenceExpander) unknownReferenceError(message string) *api.Blocked {
	return &api.Blocked{Module: e.module, Reason: UnknownReference, Message: message, Remedy: "correct the reference in module.json, build and push"}
}

func (e referenceExpander) resolveNodeReference(field string) string {
	switch field {
	case "name":
		return e.node.Name
	case "private-address":
		e.usesPrivateAddress[e.resource] = true
		return cmp.Or(e.input.Mesh.index.privateAddresses[e.node.Name], e.node.Address)
	}
	return e.node.Address
}

// provisionField returns the value of a reference such as ${provision.NAME.host}. NAME is a service that the
// module requires or provides. The value is never a secret, and is empty for an optional requirement that has
// no provider.
func (e referenceExpander) provisionField(name, field string) (string, bool) {
	host, port, ok := "", 0, false
	if binding, bound := e.bindings[name]; bound {
		host, port, ok = binding.Host, binding.Port, true
	}
	for _, provides := range e.document.Provides {
		if !ok && provides.Name == name {
			host, port, ok = cmp.Or(provides.Host, e.node.Address), provides.Port, true
		}
	}
	if !ok {
		for _, requirement := range e.document.Requires {
			if requirement.Name == name && requirement.Optional {
				return "", true
			}
		}
		return "", false
	}
	switch field {
	case "host":
		return host, true
	case "port":
		return strconv.Itoa(port), true
	}
	return schema.Credential{Host: host, Port: port}.Field(name, field), !e.bindings[name].hasCredential()
}

// expandResource returns a copy of the resource with its ${…} references expanded. Secret references in env
// values and file contents are left as they are. The host expands those after it decrypts the secrets.
func (e referenceExpander) expandResource(resource schema.Resource) (schema.Resource, *api.Blocked) {
	secrets, content := e.referencedSecrets(resource), e.expandReferences
	if secrets != nil {
		content = e.expandNonSecretReferences
	}
	out := resource
	out.Env, out.Files = nil, slices.Clone(resource.Files)
	for i := range out.Files {
		out.Files[i].Content = nil
	}
	if out.ExpandCommand {
		if out.Health != nil {
			out.Health = new(*out.Health)
		}
		for _, command := range out.Commands() {
			*command = nil
		}
	}
	blocked := replaceStrings(reflect.ValueOf(&out).Elem(), e.expandReferences)
	if out.ExpandCommand {
		for i, command := range out.Commands() {
			*command = *resource.Commands()[i]
			blocked = cmp.Or(blocked, replaceStrings(reflect.ValueOf(command).Elem(), content))
		}
	}
	out.Env, out.Secrets = resource.Env, secrets
	blocked = cmp.Or(blocked, replaceStrings(reflect.ValueOf(&out.Env).Elem(), content))
	for i := range out.Files {
		out.Files[i].Content = resource.Files[i].Content
		blocked = cmp.Or(blocked, replaceStrings(reflect.ValueOf(&out.Files[i].Content).Elem(), content))
	}
	blocked = cmp.Or(blocked, e.expandHostPorts(out.Ports))
	out.Routes = e.nameRoutes(resource, out.Routes)
	out = withPortAccess(e.module, out, resource.Ports)
	for i := range out.Mounts {
		out.Mounts[i].Disposable = false // omit this controller-only flag, so that changing it does not recreate the container
	}
	if blocked != nil {
		blocked.Message = fmt.Sprintf("resource %s: %s", resource.ID, blocked.Message)
	}
	return out, blocked
}

// replaceStrings applies expand to every string in x and returns the first failure. It copies pointers, slices
// and maps before it changes them.
func replaceStrings(x reflect.Value, expand func(string) (string, *api.Blocked)) (first *api.Blocked) {
	fill := func(x reflect.Value) {
		if blocked := replaceStrings(x, expand); first == nil {
			first = blocked
		}
	}
	switch x.Kind() {
	case reflect.String:
		if strings.Contains(x.String(), "${") {
			text, blocked := expand(x.String())
			x.SetString(text)
			return blocked
		}
	case reflect.Struct:
		for i := range x.NumField() {
			if field := x.Field(i); !field.IsZero() {
				fill(field)
			}
		}
	case reflect.Pointer:
		if !x.IsNil() {
			clone := reflect.New(x.Type().Elem())
			clone.Elem().Set(x.Elem())
			fill(clone.Elem())
			x.Set(clone)
		}
	case reflect.Slice:
		if x.Len() > 0 && x.Type().Elem().Kind() != reflect.Uint8 {
			clone := reflect.MakeSlice(x.Type(), x.Len(), x.Len())
			reflect.Copy(clone, x)
			for i := range clone.Len() {
				fill(clone.Index(i))
			}
			x.Set(clone)
		}
	case reflect.Map: // the only maps that can contain ${...} references are string maps, such as env and labels
		texts, _ := x.Interface().(map[string]string)
		if texts == nil {
			break
		}
		clone := make(map[string]string, len(texts))
		for _, key := range slices.Sorted(maps.Keys(texts)) {
			text := texts[key]
			fill(reflect.ValueOf(&text).Elem())
			clone[key] = text
		}
		x.Set(reflect.ValueOf(clone))
	}
	return first
}

func (e referenceExpander) expandReferences(text string) (string, *api.Blocked) {
	return e.expandWithLookup(text, e.lookupReference)
}

// expandWithLookup replaces each ${…} reference in text with the result of lookupFn. It also returns the
// first lookup failure, if any.
func (e referenceExpander) expandWithLookup(text string, lookupFn func(schema.Reference) (string, *api.Blocked)) (string, *api.Blocked) {
	var first *api.Blocked
	out, err := schema.Expand(text, func(reference schema.Reference) (string, error) {
		value, blocked := lookupFn(reference)
		first = cmp.Or(first, blocked)
		return value, nil
	})
	if err != nil {
		return text, e.unknownReferenceError(err.Error())
	}
	return out, first
}
