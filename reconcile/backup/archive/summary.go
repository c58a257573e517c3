package archive

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// Format is the newest form of the file that this program writes and reads.
const Format = 1

// Names of the entries. The summary comes first.
const (
	SummaryName      = "backup.json"
	InstallationName = "installation.json"
	TablesName       = "database/tables.json"
	RowsName         = "database/rows/"    // and schema.table
	PieceName        = "registry/pieces/"  // and a number: one thing of a module, described
	ContentName      = "registry/content/" // and the same number: its bytes
)

// Summary is what a backup says of itself.
type Summary struct {
	Format  int       `json:"format"`
	ID      string    `json:"id"` // of this backup
	Mesh    string    `json:"mesh"`
	Version string    `json:"version"` // of the controller that wrote it
	Made    time.Time `json:"made"`
	Node    string    `json:"node"`    // the first machine, which the control plane runs on
	Address string    `json:"address"` // its
	Epoch   int64     `json:"epoch"`   // of declarations
	Nodes   []string  `json:"nodes"`
	// Migrations of each schema of the database.
	Migrations map[string][]string `json:"migrations"`
	// Held are the modules whose artifacts are in the file, Rebuilt those that are built again.
	Held    []Module `json:"held"`
	Rebuilt []Module `json:"rebuilt"`
	// Included are the modules that need no rebuild, because their newest release is in Releases.
	Included []Module `json:"included,omitempty"`
	// Releases are the deployed and pinned releases in a backup with images.
	Releases []Release `json:"releases,omitempty"`
	// Mappings are the mapped image names. Only a backup with images contains their images.
	Mappings []string `json:"mappings,omitempty"`
}

// Release is one built version of a module.
type Release struct {
	Module  string `json:"module"`
	Digest  string `json:"digest"`            // of its manifest
	Current bool   `json:"current,omitempty"` // it is the module's newest
}

// Module is a module as the mesh held it.
type Module struct {
	Module     string `json:"module"`
	Digest     string `json:"digest"` // of its manifest
	Repository string `json:"repository"`
}

// ReadSummary reads the first entry.
func (r *Reader) ReadSummary() (Summary, error) {
	var summary Summary
	name, _, err := r.Next()
	if errors.Is(err, io.EOF) || err == nil && name != SummaryName {
		return summary, ErrNoBackup
	}
	if err != nil {
		return summary, err
	}
	if err := r.JSON(&summary); err != nil {
		return summary, err
	}
	if summary.Format > Format {
		return summary, fmt.Errorf("it is written in form %d, and this program knows %d: take the release %s or a newer one", summary.Format, Format, summary.Version)
	}
	return summary, nil
}

// Verify reads a whole file, and gives what it says of itself once every byte was authenticated.
func Verify(file io.Reader, key Key) (Summary, error) {
	r, err := Open(file, key)
	if err != nil {
		return Summary{}, err
	}
	defer r.Close()
	summary, err := r.ReadSummary()
	for err == nil {
		if _, _, err = r.Next(); err == nil {
			_, err = io.Copy(io.Discard, r)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return summary, err
}
