package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Values of [api.Change.Action].
const (
	actionCreate   = "create"
	actionUpdate   = "update"
	actionRecreate = "recreate"
	actionRestart  = "restart"
	actionRemove   = "remove"
)

// Diff lists the changes from oldDecl, which may be nil, to newDecl. Changes follow newDecl's resource order,
// with removals after them. Diff reports that secrets and file contents changed but never includes their
// values.
func Diff(oldDecl, newDecl *schema.Declaration) []api.Change {
	var changes []api.Change
	existing := map[string]*schema.Resource{}
	if oldDecl != nil {
		for i := range oldDecl.Resources {
			existing[oldDecl.Resources[i].ID] = &oldDecl.Resources[i]
		}
	}
	wanted := map[string]bool{}
	for i := range newDecl.Resources {
		resource := &newDecl.Resources[i]
		wanted[resource.ID] = true
		previous, existed := existing[resource.ID]
		if !existed {
			changes = append(changes, api.Change{Resource: resource.ID, Type: resource.Type, Action: actionCreate, Detail: describeNewResource(*resource)})
			continue
		}
		if change := diffResource(previous, resource, oldDecl, newDecl); change.Detail != "" {
			changes = append(changes, change)
		}
	}
	if oldDecl == nil {
		return append(changes, diffNonResourceSections(Empty(newDecl.Node), *newDecl)...)
	}
	for _, resource := range slices.Backward(oldDecl.Resources) {
		if !wanted[resource.ID] {
			changes = append(changes, api.Change{
				Resource: resource.ID, Type: resource.Type, Action: actionRemove, Detail: describeRemoval(resource), Interrupts: isContainerOrService(resource),
			})
		}
	}
	return append(changes, diffNonResourceSections(*oldDecl, *newDecl)...)
}

// diffResource compares two versions of a resource. The returned change has an empty Detail if the push would
// not affect the resource.
func diffResource(old, updated *schema.Resource, before, after *schema.Declaration) api.Change {
	detail := diffFields(old, updated)
	change := api.Change{Resource: updated.ID, Type: updated.Type, Action: actionUpdate}
	change.Interrupts = len(detail) > 0 && isContainerOrService(*old) && !sameDefinition(old, updated)
	switch {
	case updated.Type != old.Type, updated.Type == schema.TypeContainer && change.Interrupts:
		change.Action = actionRecreate
	case isContainerOrService(*updated) && !change.Interrupts:
		if causes := restartCauses(old, updated, before, after); len(causes) > 0 {
			change.Action, change.Interrupts = actionRestart, true
			detail = append(detail, strings.Join(causes, ", ")+" changed")
		}
	}
	if access := describePortAccess(*updated); !slices.Equal(access, describePortAccess(*old)) {
		detail = append(detail, access...)
	}
	change.Detail = strings.Join(detail, "; ")
	change.Interrupts = change.Interrupts && !startsFirst(*old, *updated)
	return change
}

func describeNewResource(resource schema.Resource) string {
	switch {
	case resource.Image != "":
		return strings.Join(append([]string{resource.Image}, describePortAccess(resource)...), "; ")
	case resource.Digest != "":
		return resource.Path + " " + resource.Digest
	}
	return resource.Path
}

// describeRemoval returns the plan's note for a removed resource. Only a directory has a note, which says
// that its files stay on disk.
func describeRemoval(resource schema.Resource) string {
	if resource.Type == schema.TypeDirectory {
		return resource.Path + " stays, with its files"
	}
	return ""
}

// diffFields describes each field that differs between two resources.
func diffFields(before, after *schema.Resource) []string {
	var out []string
	x, y := reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem()
	for _, field := range resourceFields() {
		a, b := x.Field(field.index), y.Field(field.index)
		if (isEmptyField(a) && isEmptyField(b)) || reflect.DeepEqual(a.Addr().Interface(), b.Addr().Interface()) {
			continue
		}
		textA, textB := formatField(a), formatField(b)
		if a.Kind() != reflect.String && textA == textB {
			continue
		}
		switch field.name {
		case "sealed":
			out = append(out, "secret replaced")
		case "content":
			out = append(out, "content changed")
		case "secrets":
			out = append(out, strings.Join(changedKeys(before.Secrets, after.Secrets), ", ")+" changed")
		case "files":
			out = append(out, "files: "+cmp.Or(strings.Join(changedKeys(filesByContainerPath(*before), filesByContainerPath(*after)), ", "), "order")+" changed")
		case "env":
			out = append(out, "env: "+strings.Join(changedKeys(before.Env, after.Env), ", ")+" changed")
		default:
			old, updated := elideCommonText(textA, textB)
			out = append(out, fmt.Sprintf("%s: %s -> %s", field.name, old, updated))
		}
	}
	return out
}

// elideCommonText shortens two long strings to the part that differs, plus some context.
func elideCommonText(before, after string) (old, updated string) {
	const maxLength, contextLength = 160, 24
	if max(utf8.RuneCountInString(before), utf8.RuneCountInString(after)) <= maxLength {
		return before, after
	}
	a, b := []rune(before), []rune(after)
	shortest := min(len(a), len(b))
	front := 0
	for front < shortest && a[front] == b[front] {
		front++
	}
	back := 0
	for back < shortest-front && a[len(a)-1-back] == b[len(b)-1-back] {
		back++
	}
	front, back = max(0, front-contextLength), max(0, back-contextLength)
	cut := func(text []rune) string {
		middle := string(text[front : len(text)-back])
		if front > 0 {
			middle = "…" + middle
		}
		if back > 0 {
			middle += "…"
		}
		return middle
	}
	return cut(a), cut(b)
}

type resourceField struct {
	name  string // in JSON
	index int
}

// resourceFields returns the fields of [schema.Resource], sorted by name.
var resourceFields = sync.OnceValue(func() (fields []resourceField) {
	for field := range reflect.TypeFor[schema.Resource]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		fields = append(fields, resourceField{name, field.Index[0]})
	}
	slices.SortFunc(fields, func(a, b resourceField) int { return strings.Compare(a.name, b.name) })
	return fields
})

// isEmptyField reports whether a resource's JSON omits the field.
func isEmptyField(v reflect.Value) bool {
	return v.IsZero() || ((v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0)
}

// formatField returns a string field as it is, and any other as canonical JSON.
func formatField(v reflect.Value) string {
	switch {
	case isEmptyField(v):
		return "none"
	case v.Kind() == reflect.String:
		return v.String()
	}
	text, _ := schema.Canonical(v.Interface()) // cannot fail for parts of a declaration that has been hashed
	return string(text)
}

func filesByContainerPath(resource schema.Resource) map[string]schema.ContainerFile {
	files := map[string]schema.ContainerFile{}
	for _, file := range resource.Files {
		files[file.Target] = file
	}
	return files
}

func changedKeys[V any](before, after map[string]V) []string {
	names := map[string]bool{}
	for name, value := range before {
		if other, ok := after[name]; !ok || !reflect.DeepEqual(other, value) {
			names[name] = true
		}
	}
	for name := range after {
		if _, ok := before[name]; !ok {
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// diffNonResourceSections compares the parts of two declarations other than their resources.
func diffNonResourceSections(before, after schema.Declaration) []api.Change {
	var changes []api.Change
	compare := func(name string, a, b any) {
		x, errX := schema.Canonical(a)
		y, errY := schema.Canonical(b)
		if errX == nil && errY == nil && string(x) != string(y) {
			changes = append(changes, api.Change{Resource: name, Type: "section", Action: actionUpdate})
		}
	}
	keys := maps.Clone(before.Host.Config)
	if keys == nil {
		keys = map[string]json.RawMessage{}
	}
	maps.Copy(keys, after.Host.Config)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		compare("host.config."+key, before.Host.Config[key], after.Host.Config[key])
	}
	compare("host.telemetry", before.Host.Telemetry, after.Host.Telemetry)
	compare("host.access", before.Host.Access, after.Host.Access)
	compare("devices", before.Devices, after.Devices)
	compare("instances", before.Instances, after.Instances)
	compare("site", before.Site, after.Site)
	compare("daemon", before.Daemon, after.Daemon)
	return changes
}
