package host

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/machines/diskimage"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/schema"
)

// siteRestartTimeout is how long a command waits for the module mesh-netboot to open its socket.
const siteRestartTimeout = 45 * time.Second

// maxSiteStatus limits what a site adds to a report.
const maxSiteStatus = 8 << 20

func isSite(d *schema.Declaration) bool {
	return d != nil && slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return r.ID == netboot.Resource })
}

// siteRelay connects the controller with the netboot module on this node.
type siteRelay struct {
	*environment
	node  *nodeState
	store *artifactStore
}

func (s *siteRelay) sitePath(name string) string { return s.layout.Path(path.Join(netboot.Dir, name)) }

// reportNetboot passes on the status of the node's module mesh-netboot, and that of its own installation. The caller holds nodeState.mu.
func (s *siteRelay) reportNetboot(r *schema.Report) {
	if state := readFirstBoot(s.layout); state != nil {
		setInventory(r, netboot.InventoryCloudInit, state)
	}
	var status netboot.Status
	if !isSite(s.node.declaration) {
		return
	}
	if _, ok := readContainerJSONUpTo(s.sitePath(netboot.StatusFile), maxSiteStatus, &status); ok {
		setInventory(r, netboot.InventoryStatus, status)
	}
}

// watchSite requests a report whenever the site's status changes.
func (s *siteRelay) watchSite(ctx context.Context) {
	var written time.Time
	for pause := time.Second; backoff.Sleep(ctx, pause); {
		if pause = 15 * time.Second; !isSite(s.node.currentDeclaration()) {
			continue
		}
		pause = time.Second
		if info, err := os.Stat(s.sitePath(netboot.StatusFile)); err == nil && !info.ModTime().Equal(written) {
			written = info.ModTime()
			trySignal(s.reportDue)
		}
	}
}

func (s *siteRelay) siteHandlers() (handlers []commands.Handler) {
	for _, kind := range command.MachineKinds {
		handlers = append(handlers, commands.Handler{Kind: kind, Do: s.relayToSite, Relays: true})
	}
	return handlers
}

// relayToSite passes a verified command on to the module mesh-netboot, with the secret or the image that it needs.
func (s *siteRelay) relayToSite(ctx context.Context, order command.Order) (any, error) {
	if !isSite(s.node.currentDeclaration()) {
		return nil, command.Refuse(command.NotRunning, "this node does not run the module %s", netboot.Module)
	}
	signed, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	request := netboot.Request{Order: signed, Key: s.cfg.DeclarationKey}
	if order.Kind == command.MachinePower.Name {
		var in netboot.PowerIn
		if err := command.Decode(order.Payload, &in); err != nil {
			return nil, err
		}
		if request.Secret, err = pki.Open(s.identity.Sealing, in.Login); err != nil { // the signature binds it to this purpose
			return nil, fmt.Errorf("open the BMC's password: %w; supply it again with mesh machine add", err)
		}
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	result, err := s.callSite(ctx, netboot.PathOrder, bytes.NewReader(body))
	if err != nil || order.Kind != command.SitePrepare.Name {
		return result, err
	}
	var in netboot.PrepareIn
	var cached netboot.Image
	if err := errors.Join(command.Decode(order.Payload, &in), json.Unmarshal(result, &cached)); err != nil || cached.Digest != "" {
		return result, err
	}
	return s.sendDiskToSite(ctx, in.Source)
}

// sendDiskToSite reads the image twice. The first pass finds the disk, and checks that it refers to no other file.
func (s *siteRelay) sendDiskToSite(ctx context.Context, source string) (json.RawMessage, error) {
	repository, digest, ok := netboot.SplitSource(source)
	if !ok {
		return nil, fmt.Errorf("%q is not a pinned image in the mesh's registry", source)
	}
	image, err := s.store.readImage(ctx, repository, digest, "linux/amd64")
	if err != nil {
		return nil, fmt.Errorf("read image %s: %w", source, err)
	}
	var layers []string
	for _, layer := range image.Layers {
		layers = append(layers, layer.Digest)
	}
	open := func(layer string) (io.ReadCloser, error) {
		body, _, err := s.store.openBlob(ctx, repository, layer)
		return body, err
	}
	disk, err := diskimage.Find(layers, open)
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", source, err)
	}
	layer, err := open(disk.Layer)
	if err != nil {
		return nil, err
	}
	defer layer.Close()
	plain, err := diskimage.Decompress(layer)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	for files := tar.NewReader(plain); ; {
		header, err := files.Next()
		if err != nil {
			return nil, fmt.Errorf("read %s from image %s: %w", disk.Path, source, err)
		}
		if header.Name == disk.Header.Name {
			query := url.Values{"source": {source}, "format": {disk.Format}, "digest": {disk.Digest}}
			return s.callSite(ctx, netboot.PathImage+"?"+query.Encode(), files)
		}
	}
}

func (s *siteRelay) callSite(ctx context.Context, target string, body io.Reader) (json.RawMessage, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		for end := time.Now().Add(siteRestartTimeout); ; {
			conn, err := (&net.Dialer{}).DialContext(ctx, "unix", s.sitePath(netboot.SocketFile))
			if err == nil || time.Now().After(end) || !backoff.Sleep(ctx, time.Second) {
				return conn, err
			}
		}
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://site"+target, body)
	if err != nil {
		return nil, err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, command.Refuse(command.NotRunning, "the module mesh-netboot did not respond: %v; see mesh logs mesh-netboot", err)
	}
	defer response.Body.Close()
	result, err := io.ReadAll(io.LimitReader(response.Body, command.MaxOutput))
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode != http.StatusOK:
		return nil, errors.New(strings.TrimSpace(string(result)))
	}
	return result, nil
}
