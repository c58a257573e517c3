package server

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/registry"
)

const maxRevocationBytes = 16 << 20

// revocationList holds what the controller has last sent. A bucket does not store it: a mesh that is restored from an earlier backup
// reuses its bucket, and could not pull the controller that would correct the list.
type revocationList struct {
	file string // empty for a bucket

	mu            sync.RWMutex
	counts, saved revocation.Counts
}

func loadRevocations(config Config) *revocationList {
	l := &revocationList{}
	if config.S3 != nil {
		return l
	}
	l.file = filepath.Join(config.Dir, "revocations.json")
	if err := files.ReadJSON(l.file, &l.saved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// Refusing to start could keep a host from pulling that controller.
		config.Log.Error("failed to read the revoked tokens; accepting them until the controller sends them again", "error", err)
	}
	l.counts = l.saved
	return l
}

func (l *revocationList) revokes(subject string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.counts.Revokes(subject)
}

func (l *revocationList) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var counts revocation.Counts
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRevocationBytes)).Decode(&counts); err != nil {
		registry.Refuse(w, http.StatusBadRequest, "UNSUPPORTED", "decode the revoked tokens: "+err.Error())
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts = counts; l.file == "" || maps.Equal(counts, l.saved) {
		return
	}
	if err := files.WriteJSON(l.file, counts); err != nil {
		registry.Refuse(w, http.StatusInternalServerError, "UNKNOWN", "store the revoked tokens: "+err.Error())
		return
	}
	l.saved = counts
}
