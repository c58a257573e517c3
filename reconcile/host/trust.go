package host

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
)

// trustFile holds the [trustRecord]. It is not part of the configuration, because an older mesh-host join may rewrite that.
const trustFile = "trust.json"

// trustRecord holds the fingerprints of the first and the present declaration key that the host has trusted. They differ once the
// mesh has new keys.
type trustRecord struct {
	// First identifies the mesh in the labels of containers, networks and volumes, which cannot be changed.
	First   string `json:"first"`
	Present string `json:"present"`
}

func readTrust(layout Layout) (trustRecord, error) {
	var record trustRecord
	err := files.ReadJSON(layout.statePath(trustFile), &record)
	if errors.Is(err, fs.ErrNotExist) {
		return trustRecord{}, nil
	}
	if err != nil {
		return record, fmt.Errorf("%w; without that file, the host cannot recognise its containers: restore it, "+
			"or delete it if the mesh's keys were never replaced", err)
	}
	return record, nil
}

// recordTrust stores the configured key. Only root can configure another one, so that also releases the pinned recovery key.
func recordTrust(layout Layout, declarationKey []byte) (trustRecord, error) {
	stored, err := readTrust(layout)
	if err != nil {
		return stored, err
	}
	present := pki.KeyFingerprint(declarationKey)
	if stored.Present == present {
		return stored, nil
	}
	if stored.Present != "" {
		if err := appdata.UnpinRecipient(layout.State); err != nil {
			return stored, err
		}
	}
	record := trustRecord{First: cmp.Or(stored.First, present), Present: present}
	return record, files.WriteJSON(layout.statePath(trustFile), record)
}

// MeshLabel returns the value of the label that identifies the mesh of the host's containers, or "" if the host has not stored it.
func (l Layout) MeshLabel() (string, error) {
	record, err := readTrust(l)
	return record.First, err
}

// vmSpec adds a replaced declaration key to the hash of a VM's definition. The guest trusts that key for SSH, and reads it at boot.
func (r trustRecord) vmSpec(spec string) string {
	definition, _, _ := strings.Cut(spec, "+")
	if r.Present == r.First {
		return definition
	}
	return fmt.Sprintf("%s+%.12s", definition, strings.TrimPrefix(r.Present, "sha256:"))
}
