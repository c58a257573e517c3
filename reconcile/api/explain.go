package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// Reason codes that appear only in a [Fact].
const (
	NotAssigned = "NotAssigned" // the module is not assigned to any node, or not to the requested one
	NoBuilder   = "NoBuilder"   // a build is queued but no builder is connected
	Failing     = "Failing"     // the module keeps crashing or is unhealthy
	Stopped     = "Stopped"     // an operator stopped the module

	ReasonCatalogueSilent = "CatalogueSilent"
	ReasonCatalogueAbsent = "CatalogueAbsent"
)

// WhyIn requests an explanation of a module's deployment status.
type WhyIn struct {
	Module string `json:"module"`
	Node   string `json:"node,omitempty"` // explain only this node; empty for all
}

// WhyOut is the response for `mesh why`.
type WhyOut struct {
	Module string        `json:"module,omitempty"`
	Health *ModuleHealth `json:"health,omitempty"` // the verdict on the module
	Facts  []Fact        `json:"facts"`            // what happened to the module on its way to deployment, oldest first
	Next   string        `json:"next,omitempty"`   // the suggested command
}

// Fact is one recorded step of a module's deployment.
type Fact struct {
	Fact    string       `json:"fact"`             // the deployment step: seen, built, published, behind, declared, pushed or applied
	Reason  string       `json:"reason,omitempty"` // if OK is false, a code from docs/reference/reasons.md
	Message string       `json:"message"`
	At      time.Time    `json:"at,omitzero"`    // when the step happened
	OK      bool         `json:"ok"`             // the step is not a problem
	Fault   schema.Fault `json:"fault,omitzero"` // the cause of a failure on a node
}

// TraceIn names the subject to trace.
type TraceIn struct {
	// Subject is a node, a module, a commit, a manifest digest or a build ID. Hashes may be abbreviated to four or more
	// digits.
	Subject string `json:"subject"`
	// SBOM requests the software bills of materials of the bundles.
	SBOM bool `json:"sbom,omitempty"`
}

// TraceOut is the result of `mesh trace`. It holds one [TraceChain] for each module related to the traced
// commit, digest, module or node.
type TraceOut struct {
	Subject string       `json:"subject"` // as in the request
	Kind    string       `json:"kind"`    // commit, digest, build, module, node
	Chains  []TraceChain `json:"chains"`
	SBOMs   []SBOM       `json:"sboms,omitempty"`
}

// Results of verifying a manifest's provenance.
const (
	ProvenanceVerified    = "verified"
	ProvenanceMissing     = "missing"     // no provenance statement was recorded, or the registry no longer has it
	ProvenanceUnreachable = "unreachable" // the registry is unreachable
	ProvenanceAltered     = "altered"     // the signature does not match, or the statement is malformed
	ProvenanceUnknownKey  = "unknown-key" // signed with a key that the mesh did not issue
	ProvenanceWithdrawn   = "withdrawn"   // signed with a key revoked before the build was recorded
	ProvenanceContradicts = "contradicts" // validly signed, but inconsistent with the build record
)

// ProvenanceCheck is the result of comparing a builder's signed provenance statement with the build record.
// Message explains a failure or adds a caveat. If verification fails, the fields that could not be verified
// are empty.
type ProvenanceCheck struct {
	State    string    `json:"state"`
	Message  string    `json:"message,omitempty"`
	Digest   string    `json:"digest,omitempty"`  // digest of the provenance artifact, an OCI referrer in the registry repository modules/<module>
	Builder  string    `json:"builder,omitempty"` // owner of the signing key
	Key      string    `json:"key,omitempty"`     // the builder's ed25519 public key, PEM-encoded
	Build    string    `json:"build,omitempty"`   // ID of the build
	Commit   string    `json:"commit,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
	SBOMs    []SBOMRef `json:"sboms,omitempty"`
	Envelope string    `json:"envelope,omitempty"` // DSSE envelope, exactly as stored in the registry
}

// SBOMRef identifies a bundle's SBOM by the digest that the builder signed.
type SBOMRef struct {
	Artifact string `json:"artifact"` // name of the bundle
	Digest   string `json:"digest"`   // digest of the SBOM
}

// SBOM is a bundle's software bill of materials in CycloneDX format.
type SBOM struct {
	Module   string `json:"module"`
	Artifact string `json:"artifact"` // name of the bundle
	Manifest string `json:"manifest"`
	Digest   string `json:"digest"`   // digest of the SBOM
	Signed   string `json:"signed"`   // result of verifying the build's provenance; see [ProvenanceCheck.State]
	Document string `json:"document"` // exactly as stored in the registry
}

// TraceChain follows one module from a commit through builds, manifest and declarations to node reports.
// Fields for steps that have not happened are empty.
type TraceChain struct {
	Module     string    `json:"module"`
	Repository string    `json:"repository"`
	Path       string    `json:"path"`
	Commit     string    `json:"commit,omitempty"`
	Seen       time.Time `json:"seen,omitzero"` // when the catalogue first saw the commit for this module
	Builds     []Build   `json:"builds,omitempty"`
	Digest     string    `json:"digest,omitempty"`     // manifest digest
	Current    bool      `json:"current"`              // whether Digest identifies the module's current manifest
	Provenance string    `json:"provenance,omitempty"` // digest of the build's provenance statement

	Check  *ProvenanceCheck `json:"check,omitempty"` // result of verifying the provenance
	Nodes  []TraceNode      `json:"nodes"`
	Answer string           `json:"answer"`         // one-line summary of the deployment status
	Next   string           `json:"next,omitempty"` // the suggested command
}

// TraceNode is the deployment status of the traced manifest on one node.
type TraceNode struct {
	Node       string    `json:"node"`
	State      string    `json:"state"`                // running, failing, pushed, declared, blocked, replaced or absent
	Generation int64     `json:"generation,omitempty"` // sequence number of the first push to the node that included the manifest
	PushedAt   time.Time `json:"pushedAt,omitzero"`
	PushedBy   string    `json:"pushedBy,omitempty"`
	AppliedAt  time.Time `json:"appliedAt,omitzero"`
	Running    string    `json:"running,omitempty"` // digest of the manifest that the node runs now
	Note       string    `json:"note,omitempty"`    // details of State
}

// GraphIn selects a part of the dependency graph.
type GraphIn struct {
	Module     string `json:"module,omitempty"`     // only this module and its dependencies; empty selects the whole graph
	Dependents bool   `json:"dependents,omitempty"` // show the modules that depend on Module instead
}

// GraphOut is the module dependency graph, sorted by name.
type GraphOut struct {
	Modules []GraphModule `json:"modules"`
	Edges   []GraphEdge   `json:"edges"`
	Cycles  [][]string    `json:"cycles,omitempty"` // dependency cycles, as lists of module names
}

// GraphModule is a vertex of the dependency graph.
type GraphModule struct {
	Module   string   `json:"module"`
	State    string   `json:"state"`              // a value of [ModuleStatus.State]
	Provides []string `json:"provides,omitempty"` // names of its provisions
	Nodes    []string `json:"nodes,omitempty"`    // nodes that the module is assigned to
}

// States of a module's requirement in the dependency graph.
const (
	EdgeResolved   = "resolved"   // exactly one provider
	EdgeAmbiguous  = "ambiguous"  // several providers; each assignment of the module must choose one
	EdgeUnresolved = "unresolved" // no provider
)

// GraphEdge is an edge of the dependency graph, from a module to the providers of a provision that it
// requires.
type GraphEdge struct {
	Module    string   `json:"module"`
	Provision string   `json:"provision"`          // name of the provision that Module requires
	Optional  bool     `json:"optional,omitempty"` // the module can run without a provider
	Providers []string `json:"providers"`          // the candidates that provide it
	State     string   `json:"state"`
}
