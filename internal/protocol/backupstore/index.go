package backupstore

import "time"

// Backup is a complete backup of one module. Its JSON is the index at the target, which every later release must read.
type Backup struct {
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Parts []Part    `json:"parts"`
	// Writer is the [Writer.Number] of the mesh that wrote it.
	Writer int `json:"writer,omitzero"`
	// Stale is set in a listing if that mesh had already been replaced.
	Stale bool `json:"-"`
}

// Part is one volume, path or database of a module, or the mesh's own backup.
type Part struct {
	Kind       string   `json:"kind"`
	Name       string   `json:"name"`
	Node       string   `json:"node"`
	Provider   string   `json:"provider,omitempty"`   // the module that serves a database
	Snapshot   string   `json:"snapshot,omitempty"`   // restic's ID
	Bytes      int64    `json:"bytes,omitempty"`      // before compression
	Extensions []string `json:"extensions,omitempty"` // a database's PostgreSQL extensions that a superuser installed
	Roles      []string `json:"roles,omitempty"`      // the PostgreSQL roles that its grants and policies name
	Live       string   `json:"live,omitempty"`       // why the files are not from one instant
	ICU        bool     `json:"icu,omitzero"`         // the database or one of its extra ones has an ICU collation

	DatabasesOnly bool `json:"databasesOnly,omitzero"` // the snapshot lacks the volume's other files
}

// meshKind is the kind of the [Part] that holds the mesh's own backup.
const meshKind = "mesh"
