package appbackup

import (
	"bytes"
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/escrow"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// recoveryKey is the key that the simulated hosts have pinned.
var recoveryKey, _ = backupfile.NewKey()

// registryClient returns a client of a registry that has every recorded build, unless it is lost.
func (m *mesh) registryClient(context.Context, extension.Queryer) (*registry.Client, error) {
	lost := m.registryLost
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		digest := path.Base(r.URL.Path)
		documents, _ := inventory.Documents(r.Context(), m.Store, []string{digest})
		if lost || len(documents) == 0 {
			http.NotFound(w, r)
			return
		}
		text, _ := schema.Canonical(documents[digest])
		w.Write(text)
	}))
	m.t.Cleanup(server.Close)
	return registry.NewClient(registry.Config{
		URL: server.URL, Token: "unused", CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
	})
}

// requestObject sends a request to [Handler] with the last command's ticket.
func (m *mesh) requestObject(method, object string, body []byte) *httptest.ResponseRecorder {
	request, response := httptest.NewRequest(method, backupstore.ObjectsPath+object, bytes.NewReader(body)), httptest.NewRecorder()
	request.Header.Set(backupstore.TicketHeader, m.access.Ticket)
	Handler(m.config, m.Hosts[0], http.NotFoundHandler()).ServeHTTP(response, request)
	return response
}

// copyVersion runs the part of a command that concerns the version.
func (h *host) copyVersion(kind string, in command.BackupIn) (escrowed map[string][]byte) {
	if h.records == nil {
		h.records = map[string][]byte{}
	}
	prefix := in.Module + "/" + backupstore.RecordPrefix
	switch kind {
	case command.BackupRecord.Name:
		h.records[prefix+in.Run] = h.requestObject(http.MethodGet, prefix+in.Run, nil).Body.Bytes()
	case command.BackupScan.Name:
		for _, backup := range h.stored[in.Module] {
			if record := h.records[prefix+backup.ID]; record != nil && !slices.Contains(in.Version.Known, backup.ID) {
				h.requestObject(http.MethodPut, prefix+backup.ID, record)
			}
		}
	case command.RestoreVersion.Name:
		h.registryLost = false
	}
	escrowed = map[string][]byte{}
	for name, sealed := range in.Version.Secrets {
		value, err := pki.Open(h.sealingKey, sealed)
		h.check(err)
		escrowed[name], err = escrow.Encrypt(recoveryKey.Recipient(), in.Module, name, value)
		h.check(err)
	}
	return escrowed
}
