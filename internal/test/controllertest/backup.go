package controllertest

import (
	"bytes"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// WriteBackup returns a backup of the mesh.
func (m *Fixture) WriteBackup() []byte {
	m.T.Helper()
	return m.StreamBackup(m.RequestBackup())
}

// RequestBackup calls the backup method. The snapshot of the database is taken only when the result is streamed.
func (m *Fixture) RequestBackup() api.File {
	m.T.Helper()
	out, err := m.Host.Invoke(m.T.Context(), extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}, "backups/write", []byte("{}"))
	if err != nil {
		m.T.Fatal(err)
	}
	return out.(api.File)
}

// StreamBackup returns the content of a requested backup.
func (m *Fixture) StreamBackup(write api.File) []byte {
	m.T.Helper()
	var file bytes.Buffer
	if err := write(m.T.Context(), &file); err != nil {
		m.T.Fatal(err)
	}
	return file.Bytes()
}
