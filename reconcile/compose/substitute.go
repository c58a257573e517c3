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

// values is what ${…} can stand for in one module's resources.
type values struct {
	*composer
	module   string
	resource string // its id in the declaration
	document schema.Manifest
	settings map[string]string
	bindings map[string]Binding
	// sealedValues are the module's secrets and credentials, by [schema.Reference.SecretKey].
	sealedValues map[string]schema.Sealed
}

// lookup returns the value of a reference that is not sealed.
func (v values) lookup(reference schema.Reference) (string, *api.Blocked) {
	name := reference.Name
	switch reference.Kind {
	case schema.RefSetting:
		if value, ok := v.settings[name]; ok {
			return value, nil
		}
		if _, ok := v.document.Settings[name]; ok {
			return "", &api.Blocked{
				Module: v.module, Reason: SettingMissing,
				Message: fmt.Sprintf("setting %q has neither a value nor a default", name),
				Remedy:  fmt.Sprintf("mesh assign %s --node %s --set %s=…", v.module, v.node.Name, name),
			}
		}
	case schema.RefNode:
		return v.nodeField(reference.Field), nil
	case schema.RefModule:
		if reference.Field == "commit" {
			return v.document.Source.Commit, nil
		}
		text, err := v.nodes(v.module)
		if err != nil {
			return "", v.badReference(err.Error())
		}
		return text, nil
	case schema.RefProvision:
		if value, ok := v.provision(name, reference.Field); ok {
			return value, nil
		}
	case schema.RefSecret:
		if path := cmp.Or(v.document.OwnSecrets[name].Path, v.document.Secrets[name]); path != "" && reference.Field == "path" {
			return path, nil
		}
	}
	return "", v.badReference(reference.String() + " is not a setting, provision or secret that the module can use here")
}

func (v values) badReference(message string) *api.Blocked {
	return &api.Blocked{Module: v.module, Reason: UnknownReference, Message: message, Remedy: "correct the reference in module.json, build and push"}
}

func (v values) nodeField(field string) string {
	switch field {
	case "name":
		return v.node.Name
	case "private-address":
		v.onPrivate[v.resource] = true
		return cmp.Or(v.input.Mesh.index.private[v.node.Name], v.node.Address)
	}
	return v.node.Address
}

// provision returns a public field of a provision that the module requires or provides. All fields of an
// unmet optional requirement are empty.
func (v values) provision(name, field string) (string, bool) {
	host, port, ok := "", 0, false
	if binding, bound := v.bindings[name]; bound {
		host, port, ok = binding.Host, binding.Port, true
	}
	for _, provides := range v.document.Provides {
		if !ok && provides.Name == name {
			host, port, ok = cmp.Or(provides.Host, v.node.Address), provides.Port, true
		}
	}
	if !ok {
		for _, requirement := range v.document.Requires {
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
	return schema.Credential{Host: host, Port: port}.Field(name, field), !v.bindings[name].hasCredential()
}

// expand replaces the references in a resource's string values, without changing the manifest. If the resource
// uses sealed values, its env and file contents become templates for the host.
func (v values) expand(resource schema.Resource) (schema.Resource, *api.Blocked) {
	secrets, content := v.secretsOf(resource), v.text
	if secrets != nil {
		content = v.template
	}
	out := resource
	out.Env, out.Files = nil, slices.Clone(resource.Files)
	for i := range out.Files {
		out.Files[i].Content = nil
	}
	blocked := replaceStrings(reflect.ValueOf(&out).Elem(), v.text)
	out.Env, out.Secrets = resource.Env, secrets
	blocked = cmp.Or(blocked, replaceStrings(reflect.ValueOf(&out.Env).Elem(), content))
	for i := range out.Files {
		out.Files[i].Content = resource.Files[i].Content
		blocked = cmp.Or(blocked, replaceStrings(reflect.ValueOf(&out.Files[i].Content).Elem(), content))
	}
	for i := range out.Mounts {
		out.Mounts[i].Disposable = false // only the controller needs it, and changing it must not replace the container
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
			fill(x.Field(i))
		}
	case reflect.Pointer:
		if !x.IsNil() {
			own := reflect.New(x.Type().Elem())
			own.Elem().Set(x.Elem())
			fill(own.Elem())
			x.Set(own)
		}
	case reflect.Slice:
		if x.Len() > 0 && x.Type().Elem().Kind() != reflect.Uint8 {
			own := reflect.MakeSlice(x.Type(), x.Len(), x.Len())
			reflect.Copy(own, x)
			for i := range own.Len() {
				fill(own.Index(i))
			}
			x.Set(own)
		}
	case reflect.Map: // of strings: variables and labels
		texts, _ := x.Interface().(map[string]string)
		own := make(map[string]string, len(texts))
		for _, key := range slices.Sorted(maps.Keys(texts)) {
			text := texts[key]
			fill(reflect.ValueOf(&text).Elem())
			own[key] = text
		}
		if texts != nil {
			x.Set(reflect.ValueOf(own))
		}
	}
	return first
}

func (v values) text(text string) (string, *api.Blocked) { return v.replace(text, v.lookup) }

// replace runs [schema.Expand] and returns the first reference that lookup cannot resolve.
func (v values) replace(text string, lookup func(schema.Reference) (string, *api.Blocked)) (string, *api.Blocked) {
	var first *api.Blocked
	out, err := schema.Expand(text, func(reference schema.Reference) (string, error) {
		value, blocked := lookup(reference)
		first = cmp.Or(first, blocked)
		return value, nil
	})
	if err != nil {
		return text, v.badReference(err.Error())
	}
	return out, first
}
