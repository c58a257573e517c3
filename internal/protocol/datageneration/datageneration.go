// Package datageneration defines the record of where a module's data has moved.
//
// The controller declares it on each node that has or uses the data, and the host reports it back. A controller that was
// restored from an older backup thus learns of the moves that it has forgotten. Both directions use open-ended parts of the
// documents, which older hosts and controllers ignore.
package datageneration

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"
)

// InventoryKey is the key in a report's inventory for the result of [Declared].
const InventoryKey = "data"

const configPrefix = "data."

// ConfigKey returns the key in a declaration's host configuration for the list of the records that a module uses.
func ConfigKey(module string) string { return configPrefix + module }

// ModuleOfKey is the inverse of [ConfigKey].
func ModuleOfKey(key string) (module string, ok bool) { return strings.CutPrefix(key, configPrefix) }

// Record is the place of a module's data after its last completed restore, move or change of database. A module whose data has never
// changed place has none.
type Record struct {
	Module string `json:"module"`
	// Generation is the time of the change, in Unix milliseconds. Unlike a counter, it also rises across a restore of the mesh.
	Generation int64      `json:"generation"`
	Databases  []Database `json:"databases,omitempty"`
	Nodes      []string   `json:"nodes,omitempty"` // of the replicas, if files have moved
	// Abandoned lists the new databases of a move that has failed. A replica may have written to them.
	Abandoned []Database `json:"abandoned,omitempty"`
}

// Database is a database on one provider.
type Database struct {
	Provision string `json:"provision"`
	Provider  string `json:"provider"` // module@node
	Name      string `json:"name"`
}

// AllNodes returns the nodes that have the files or a database. It may repeat some.
func (r Record) AllNodes() []string {
	nodes := slices.Clone(r.Nodes)
	for _, d := range r.Databases {
		_, node, _ := strings.Cut(d.Provider, "@")
		nodes = append(nodes, node)
	}
	return nodes
}

// Time returns when the data changed place.
func (r Record) Time() time.Time { return time.UnixMilli(r.Generation).UTC() }

// String describes the place for display.
func (r Record) String() string {
	var places []string
	for _, d := range r.Databases {
		places = append(places, "database "+d.Name+" on "+d.Provider)
	}
	if len(r.Nodes) > 0 {
		places = append(places, "files on "+strings.Join(r.Nodes, ", "))
	}
	return strings.Join(places, " and ")
}

// Declared returns the records in a declaration's host configuration.
func Declared(config map[string]json.RawMessage) (all []Record) {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		var records []Record
		if strings.HasPrefix(key, configPrefix) && json.Unmarshal(config[key], &records) == nil {
			all = append(all, records...)
		}
	}
	return all
}
