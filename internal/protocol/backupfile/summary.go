package backupfile

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// Format is the file format version that this package writes, and the newest that it reads.
const Format = 1

// Names of the tar entries in a backup file. The summary comes first.
const (
	SummaryName      = "backup.json"
	InstallationName = "installation.json"
	TablesName       = "database/tables.json"
	RowsName         = "database/rows/"    // prefix of an entry with a table's rows; followed by schema.table
	PieceName        = "registry/pieces/"  // name prefix of the numbered entries that each hold one registry object's metadata
	ContentName      = "registry/content/" // prefix of an entry that holds one registry object's content; followed by the object's number
)

// Summary is a backup's metadata.
type Summary struct {
	Format  int       `json:"format"`
	ID      string    `json:"id"` // unique ID of the backup
	Mesh    string    `json:"mesh"`
	Version string    `json:"version"` // version of the controller that wrote the backup
	Made    time.Time `json:"made"`
	Node    string    `json:"node"`    // the first node, which runs the control plane
	Address string    `json:"address"` // address of the control-plane node
	Epoch   int64     `json:"epoch"`   // declaration epoch at the time of the backup
	Nodes   []string  `json:"nodes"`
	// Migrations lists the applied migrations by database schema.
	Migrations map[string][]string `json:"migrations"`
	// Checksums holds the checksum of each migration of the controller, by name. Older backups have none.
	Checksums map[string]string `json:"checksums,omitempty"`
	// PluginSQL holds the SQL of the plugins' migrations, by name.
	PluginSQL map[string]string `json:"pluginSql,omitempty"`
	// Held lists the control plane's modules. Every backup contains their artifacts.
	//
	// Rebuilt lists the modules that must be rebuilt after a restore.
	Held    []Module `json:"held"`
	Rebuilt []Module `json:"rebuilt"`
	// Included lists the modules that need no rebuild after a restore, because the backup contains their
	// newest version. It excludes the control plane modules.
	Included []Module `json:"included,omitempty"`
	// Releases lists the module versions whose artifacts are in the backup: those that are deployed or
	// pinned. It is empty unless the operator asked to include images.
	Releases []Release `json:"releases,omitempty"`
	// Mappings lists the original names of the external images that were imported into the mesh's registry.
	// The backup contains the image data only if the operator asked to include images.
	Mappings []string `json:"mappings,omitempty"`
	// KnowsRehearsals is set by the releases that can run as a rehearsal.
	KnowsRehearsals bool `json:"knowsRehearsals,omitempty"`
}

// Release is one built version of a module.
type Release struct {
	Module  string `json:"module"`
	Digest  string `json:"digest"`            // manifest digest
	Current bool   `json:"current,omitempty"` // whether this is the module's newest built version
}

// Module identifies a module's version at the time of the backup.
type Module struct {
	Module     string `json:"module"`
	Digest     string `json:"digest"` // manifest digest
	Repository string `json:"repository"`
}

// ReadSummary reads the backup's metadata, which is the file's first entry.
func (r *Reader) ReadSummary() (Summary, error) {
	var summary Summary
	name, _, err := r.Next()
	if errors.Is(err, io.EOF) || (err == nil && name != SummaryName) {
		return summary, ErrNoBackup
	}
	if err != nil {
		return summary, err
	}
	if err := r.JSON(&summary); err != nil {
		return summary, err
	}
	if summary.Format > Format {
		return summary, fmt.Errorf("backup has format %d, but this program supports up to %d: use release %s or newer",
			summary.Format, Format, summary.Version)
	}
	return summary, nil
}

// Verify reads and authenticates the whole file, and returns its summary.
func Verify(file io.Reader, key Key) (Summary, error) {
	contents, err := Inspect(file, key)
	return contents.Summary, err
}

// Inspect is like [Verify], but returns what the file contains.
func Inspect(file io.Reader, key Key) (contents Contents, _ error) {
	r, err := Open(file, key)
	if err != nil {
		return contents, err
	}
	defer r.Close()
	contents.Summary, err = r.ReadSummary()
	for err == nil {
		err = r.inspectNext(&contents)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return contents, err
}

// inspectNext reads the next entry to its end, and records it.
func (r *Reader) inspectNext(contents *Contents) error {
	name, _, err := r.Next()
	if err != nil {
		return err
	}
	var text []byte
	if isDescriptive(name) {
		text, err = io.ReadAll(io.LimitReader(r, maxJSONEntryBytes))
	} else {
		_, err = io.Copy(io.Discard, r)
	}
	if err != nil {
		return err
	}
	if err := contents.add(name, text); err != nil {
		return fmt.Errorf("%w: entry %s: %w", ErrNoBackup, name, err)
	}
	return nil
}
