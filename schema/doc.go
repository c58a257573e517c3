// Package schema defines and parses the documents that Mesh components exchange: module.json
// ([Module]), the built [Manifest], a node's [Declaration], a build [Job] and its [Result], a
// host's [Report], and mesh.json ([Mesh]). It imports no other Mesh package.
//
// The Go types define the structure, and the embedded CUE definitions constrain the values.
// `mesh schema` publishes both as JSON Schema.
//
// The parsers are strict, and report errors with file:line:column. They run these steps:
//
//  1. scanJSON tokenises the input and records each value's position. It enforces size, depth and
//     length limits, and rejects duplicate keys, trailing data, invalid UTF-8 and numbers that
//     canonical JSON cannot represent.
//  2. checker.checkShape checks JSON kinds and field names. For an unknown, renamed, miscased
//     or misplaced field, it suggests the closest valid name.
//  3. checker.checkValues validates each object against its CUE definition. Messages come from
//     the definition's @expect attributes.
//  4. The input is decoded into the Go type. This cannot fail if the earlier steps passed.
//  5. Semantic checks (validate*.go) find dangling references and conflicting fields.
//
// A parser returns the first error for each path, in source order, up to [MaxErrors]. Parsers
// are safe for concurrent use. The CUE definitions are compiled on first use.
package schema

// Version is the current value of every document's "schema" field.
const Version = 1
