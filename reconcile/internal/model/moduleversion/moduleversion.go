// Package moduleversion defines the record of what ran on a backup's data. The owners of the tables fill in its parts, and
// restore them. Its JSON is stored at the backup target, so every later release must read it.
package moduleversion

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Record is a module's deployed version. It has plaintext, and is only stored encrypted.
type Record struct {
	Module    string                     `json:"module"`
	Manifest  string                     `json:"manifest"`  // the digest that most replicas have
	Manifests map[string]schema.Manifest `json:"manifests"` // by digest
	Replicas  map[string]Replica         `json:"replicas"`  // by node, which is empty if unknown
	Config    map[string]Variable        `json:"config,omitempty"`
	Shared    []SharedSecret             `json:"shared,omitempty"`
	Domains   []api.Domain               `json:"domains,omitempty"`
	Source    Source                     `json:"source,omitzero"`
	Gaps      string                     `json:"gaps,omitempty"` // see [api.BackupVersion.Gaps]
	// LacksOnlyFiles is set if Gaps concerns only data outside volumes, so the version itself is complete.
	LacksOnlyFiles bool `json:"lacksOnlyFiles,omitzero"`
	// Undeployed is the config that the next deploy would have used, if that is another.
	Undeployed map[string]Variable `json:"undeployed,omitzero"`

	// The other fields are used only to recreate a removed module.
	Placements []Placement          `json:"placements,omitempty"`
	Passwords  []Password           `json:"passwords,omitempty"`
	Conditions []api.RouteCondition `json:"conditions,omitempty"`
	PathRules  []api.PathRule       `json:"pathRules,omitempty"`
	Grants     []string             `json:"grants,omitempty"`
	Shares     map[string]string    `json:"shares,omitempty"`
	Data       []api.BackupPart     `json:"data,omitempty"` // the volumes and databases that it had

	Counts      api.ContainerCounts `json:"counts,omitzero"`
	Environment *Environment        `json:"environment,omitempty"`
	// NumberedRedisURL is set if its Redis URL ends in /0.
	NumberedRedisURL bool `json:"numberedRedisURL,omitzero"`
	// History is set only in the restore point of a removal, which is never stored at the target.
	History *History `json:"history,omitempty"`
}

// Environment is the named environment that a module belongs to.
type Environment struct {
	URL   string   `json:"url"`
	Name  string   `json:"name"`
	Ref   string   `json:"ref,omitempty"`
	Allow []string `json:"allow,omitempty"`
}

// Replica is the module on one node.
type Replica struct {
	Manifest string                `json:"manifest"`
	Settings map[string]string     `json:"settings,omitempty"`
	Bindings map[string]string     `json:"bindings,omitempty"`
	Secrets  map[string]NodeSecret `json:"secrets,omitempty"` // by name
}

// ReplicaOn returns the replica of a node, or else a typical one without secrets.
func (r *Record) ReplicaOn(node string) Replica {
	if replica, found := r.Replicas[node]; found {
		return replica
	}
	for _, other := range slices.Sorted(maps.Keys(r.Replicas)) {
		if replica := r.Replicas[other]; replica.Manifest == r.Manifest {
			replica.Secrets = nil
			return replica
		}
	}
	return Replica{Manifest: r.Manifest}
}

// Variable is an entry of the module's config.
type Variable struct {
	Value string `json:"value"`
	Plain bool   `json:"plain,omitempty"`
}

// SharedSecret has one value on all nodes.
type SharedSecret struct {
	Name  string `json:"name"`
	Given bool   `json:"given,omitempty"`
	Value []byte `json:"value"`
}

// NodeSecret is a secret that the controller cannot read.
type NodeSecret struct {
	Given     bool          `json:"given,omitempty"`
	PublicKey string        `json:"publicKey,omitempty"` // of a key pair
	Sealed    schema.Sealed `json:"sealed"`
	Escrowed  []byte        `json:"escrowed,omitempty"` // encrypted to the recovery key
}

// ValueID is equal for secrets that are known to have the same value. A copy for another node is sealed with it as its version.
func (s NodeSecret) ValueID() string {
	if info, _ := pki.ParseSealInfo(s.Sealed.Info); strings.HasPrefix(info.Version, "sha256:") {
		return info.Version
	}
	return schema.Digest(s.Sealed.Data)
}

// Source is the module's watched repository or its snapshot. It is zero for a module of an environment.
type Source struct {
	URL       string            `json:"url,omitempty"`
	Ref       string            `json:"ref,omitempty"`
	Watch     string            `json:"watch,omitempty"`
	Generated map[string]string `json:"generated,omitempty"` // files, by name
	Snapshot  Snapshot          `json:"snapshot,omitzero"`
}

// Snapshot describes uploaded source. The commit follows from the next four fields.
type Snapshot struct {
	Commit   string          `json:"commit"`
	Digest   string          `json:"digest"`
	Origin   string          `json:"origin"`
	By       string          `json:"by"`
	Stored   time.Time       `json:"stored"`
	Checkout json.RawMessage `json:"checkout,omitempty"`
}

// Placement is a request to the scheduler, and the nodes that it chose.
type Placement struct {
	api.PlaceIn
	Nodes []string `json:"nodes"`
}

// Password protects some of the module's routes.
type Password struct {
	api.RoutePassword
	Salt string `json:"salt"`
	Hash []byte `json:"hash"`
}
