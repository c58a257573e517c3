package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Actions of a change.
const (
	actionCreate   = "create"
	actionUpdate   = "update"
	actionRecreate = "recreate"
	actionRestart  = "restart"
	actionRemove   = "remove"
)

// Diff says what turns before into after, resource by resource in the order of after,
// removals last. before may be nil. Secrets and contents are never shown, only that they differ.
func Diff(before, after *schema.Declaration) []api.Change {
	var changes []api.Change
	had := map[string]schema.Resource{}
	if before != nil {
		for _, resource := range before.Resources {
			had[resource.ID] = resource
		}
	}
	wanted := map[string]bool{}
	for _, resource := range after.Resources {
		wanted[resource.ID] = true
		previous, existed := had[resource.ID]
		if !existed {
			changes = append(changes, api.Change{Resource: resource.ID, Type: resource.Type, Action: actionCreate, Detail: created(resource)})
			continue
		}
		if change := changed(previous, resource, before, after); change.Detail != "" {
			changes = append(changes, change)
		}
	}
	if before == nil {
		return append(changes, sections(Empty(after.Node), *after)...)
	}
	for i := len(before.Resources) - 1; i >= 0; i-- {
		if resource := before.Resources[i]; !wanted[resource.ID] {
			changes = append(changes, api.Change{Resource: resource.ID, Type: resource.Type, Action: actionRemove, Detail: removed(resource), Interrupts: isProgram(resource)})
		}
	}
	return append(changes, sections(*before, *after)...)
}

// changed compares two versions of a resource. Detail is empty if the push does not affect it.
func changed(was, is schema.Resource, before, after *schema.Declaration) api.Change {
	detail := fields(was, is)
	change := api.Change{Resource: is.ID, Type: is.Type, Action: actionUpdate, Interrupts: isProgram(was) && !sameDefinition(was, is)}
	switch {
	case is.Type != was.Type, is.Type == schema.TypeContainer && change.Interrupts:
		change.Action = actionRecreate
	case isProgram(is) && !change.Interrupts:
		if causes := restartCauses(was, is, before, after); len(causes) > 0 {
			change.Action, change.Interrupts = actionRestart, true
			detail = append(detail, strings.Join(causes, ", ")+" changed")
		}
	}
	change.Detail = strings.Join(detail, "; ")
	return change
}

func created(resource schema.Resource) string {
	switch {
	case resource.Image != "":
		return resource.Image
	case resource.Digest != "":
		return resource.Path + " " + resource.Digest
	}
	return resource.Path
}

// removed says of a directory what a host does with it: data is nobody's to delete but the machine's owner's.
func removed(resource schema.Resource) string {
	if resource.Type == schema.TypeDirectory {
		return resource.Path + " stays, with its files"
	}
	return ""
}

// fields compares two resources field by field.
func fields(before, after schema.Resource) []string {
	if reflect.DeepEqual(before, after) {
		return nil
	}
	a, b := object(before), object(after)
	var out []string
	names := maps.Clone(a)
	maps.Copy(names, b)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if string(a[name]) == string(b[name]) {
			continue
		}
		switch name {
		case "sealed":
			out = append(out, "secret replaced")
		case "content":
			out = append(out, "content changed")
		case "secrets":
			out = append(out, strings.Join(changedKeys(before.Secrets, after.Secrets), ", ")+" changed")
		case "files":
			out = append(out, "files: "+cmp.Or(strings.Join(changedKeys(filesByTarget(before), filesByTarget(after)), ", "), "order")+" changed")
		case "env":
			out = append(out, "env: "+strings.Join(changedKeys(before.Env, after.Env), ", ")+" changed")
		default:
			was, is := apart(shown(a[name]), shown(b[name]))
			out = append(out, fmt.Sprintf("%s: %s -> %s", name, was, is))
		}
	}
	return out
}

func shown(value json.RawMessage) string {
	if len(value) == 0 {
		return "none"
	}
	var text string
	if json.Unmarshal(value, &text) == nil {
		return text
	}
	return string(value)
}

// apart leaves of two long texts what differs, with a little of what stands around it.
func apart(before, after string) (was, is string) {
	const long, around = 160, 24
	a, b := []rune(before), []rune(after)
	if max(len(a), len(b)) <= long {
		return before, after
	}
	shortest := min(len(a), len(b))
	front := 0
	for front < shortest && a[front] == b[front] {
		front++
	}
	back := 0
	for back < shortest-front && a[len(a)-1-back] == b[len(b)-1-back] {
		back++
	}
	front, back = max(0, front-around), max(0, back-around)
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

func object(value any) map[string]json.RawMessage {
	out := map[string]json.RawMessage{}
	data, err := schema.Canonical(value)
	if err == nil {
		err = json.Unmarshal(data, &out)
	}
	if err != nil {
		return map[string]json.RawMessage{}
	}
	return out
}

func filesByTarget(resource schema.Resource) map[string]schema.ContainerFile {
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

// sections compares what is not a resource.
func sections(before, after schema.Declaration) []api.Change {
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
