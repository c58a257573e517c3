package extension

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// sshCAKeysField is the key of the SSH CA list in a declaration's host.access map. [Merge] combines the lists
// from all extensions; for any other key, the last value wins.
const sshCAKeysField = "sshCaPublicKeys"

// Merge combines sections in the given order:
//
//   - host.config, host.telemetry and host.access are merged by key and the last value
//     wins, except that access.sshCaPublicKeys is the union of all values.
//   - Resources and instances are merged by id, and device assignments by allocationId. A
//     later element replaces an earlier one in place. Elements without an id are appended.
//   - Modules are merged by name and the last value wins.
//   - For daemon and for each field of site, the last section that sets it wins.
//
// Omitting a field never erases an earlier value. Merge does not modify its arguments.
func Merge(sections ...Section) Section {
	merged := Section{
		Modules:   map[string]string{},
		Resources: []schema.Resource{},
		Host: schema.HostSection{
			Config:    map[string]json.RawMessage{},
			Telemetry: map[string]json.RawMessage{},
			Access:    map[string]json.RawMessage{},
		},
		Devices:   schema.DeviceSection{Assignments: []json.RawMessage{}},
		Instances: []json.RawMessage{},
	}
	for _, s := range sections {
		maps.Copy(merged.Modules, s.Modules)
		merged.Resources = mergeByID(merged.Resources, s.Resources, resourceID)
		maps.Copy(merged.Host.Config, s.Host.Config)
		maps.Copy(merged.Host.Telemetry, s.Host.Telemetry)
		mergeSettingsWithSSHCAKeyUnion(merged.Host.Access, s.Host.Access)
		merged.Devices.Assignments = mergeByID(merged.Devices.Assignments, s.Devices.Assignments, jsonFieldGetter("allocationId"))
		merged.Instances = mergeByID(merged.Instances, s.Instances, jsonFieldGetter("id"))
		if s.Site.CacheImages != nil {
			merged.Site.CacheImages = slices.Clone(s.Site.CacheImages)
		}
		if s.Daemon != nil {
			merged.Daemon = s.Daemon
		}
	}
	if merged.Site.CacheImages == nil {
		merged.Site.CacheImages = []string{}
	}
	return merged
}

// mergeByID merges src into dst. An element of src replaces the element of dst that has the same non-empty ID,
// and is otherwise appended.
func mergeByID[T any](dst, src []T, id func(T) string) []T {
	indexByID := map[string]int{}
	for i, element := range dst {
		if key := id(element); key != "" {
			indexByID[key] = i
		}
	}
	for _, element := range src {
		key := id(element)
		if index, ok := indexByID[key]; ok && key != "" {
			dst[index] = element
			continue
		}
		if key != "" {
			indexByID[key] = len(dst)
		}
		dst = append(dst, element)
	}
	return dst
}

func resourceID(r schema.Resource) string { return r.ID }

// jsonFieldGetter returns a function that extracts the JSON text of the named field, or "" if it is absent.
func jsonFieldGetter(name string) func(json.RawMessage) string {
	return func(raw json.RawMessage) string {
		var fields map[string]json.RawMessage
		if json.Unmarshal(raw, &fields) != nil {
			return ""
		}
		return string(fields[name])
	}
}

func mergeSettingsWithSSHCAKeyUnion(dst, src map[string]json.RawMessage) {
	before := dst[sshCAKeysField]
	maps.Copy(dst, src)
	var keys, more []string
	// Merge the two lists of SSH CA keys. If either is not a list of strings, keep the value copied from src.
	if src[sshCAKeysField] == nil || json.Unmarshal(src[sshCAKeysField], &more) != nil {
		return
	}
	if before != nil && json.Unmarshal(before, &keys) != nil {
		return
	}
	union := []string{}
	for _, key := range append(keys, more...) {
		if !slices.Contains(union, key) {
			union = append(union, key)
		}
	}
	text, err := json.Marshal(union)
	if err == nil {
		dst[sshCAKeysField] = text
	}
}
