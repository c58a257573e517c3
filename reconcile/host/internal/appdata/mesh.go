package appdata

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
)

const dialTimeout = 20 * time.Second

var errRestoreMesh = errors.New("only mesh-genesis restore can recover the mesh")

// meshCopier stores a part of the mesh's own backup. The step's ticket selects the one that the controller sends.
type meshCopier struct {
	*task
	part api.BackupPart
}

func (m meshCopier) save(ctx context.Context) (api.BackupPart, error) {
	switch m.part.Name {
	case recovery.PartCredentials:
		return m.saveCatalogueKey(ctx)
	case recovery.PartRepositories:
		return m.saveRepositories(ctx)
	}
	return m.saveStream(ctx, m.part, func(ctx context.Context, w io.Writer) error {
		if err := m.download(ctx, w); err != nil {
			return fmt.Errorf("download from the controller at %s: %w", m.access.Controller, err)
		}
		return nil
	})
}

func (m meshCopier) download(ctx context.Context, w io.Writer) error {
	body, err := json.Marshal(api.BackupTicket{Ticket: m.access.Ticket})
	if err != nil {
		return err
	}
	return m.callController(ctx, http.MethodPost, api.BackupDownload.Path(), bytes.NewReader(body), w)
}

// readBack downloads the part, which makes restic verify it. That needs neither the recovery key nor disk space.
func (m meshCopier) readBack(ctx context.Context) error {
	if m.part.Name == recovery.PartRepositories {
		return m.store.Dump(ctx, m.part.Snapshot, "", io.Discard)
	}
	var size byteCounter
	if err := m.store.Dump(ctx, m.part.Snapshot, backupstore.StreamName(m.part.Kind), &size); err != nil {
		return err
	}
	if size == 0 || int64(size) != m.part.Bytes {
		return fmt.Errorf("the target has %d bytes of it, and %d were written", size, m.part.Bytes)
	}
	return nil
}

// byteCounter discards what is written to it.
type byteCounter int64

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}

// callController sends a request with the command's ticket, and copies the response to w.
func (t *task) callController(ctx context.Context, method, path string, body io.Reader, w io.Writer) error {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+t.access.Controller+path, body)
	if err != nil {
		return err
	}
	if method == http.MethodPost {
		request.Header.Set("Content-Type", "application/json")
	}
	request.Header.Set(backupstore.TicketHeader, t.access.Ticket)
	config := pki.ClientConfig(t.access.Fingerprint)
	config.ServerName = pki.ControllerName
	transport := &http.Transport{
		TLSClientConfig: config, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSHandshakeTimeout: dialTimeout, DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		var problem api.Error
		_ = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&problem) // without it, the status is reported
		return errors.New(cmp.Or(problem.Message, response.Status) + "; " + cmp.Or(problem.Remedy, "see mesh logs controller"))
	}
	_, err = io.Copy(w, response.Body)
	return err
}

func (meshCopier) stage(context.Context) error  { return errRestoreMesh }
func (meshCopier) swap(context.Context) error   { return errRestoreMesh }
func (meshCopier) commit(context.Context) error { return errRestoreMesh }

func (meshCopier) revert(context.Context) (string, error) { return "", errRestoreMesh }
