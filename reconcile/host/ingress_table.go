package host

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// ingressTable tracks the routing table that this process has given to the ingress. A restarted host reports none, so
// the controller sends it again.
type ingressTable struct {
	*environment
	releases *lastGoodStore

	updating sync.Mutex
	version  atomic.Int64
}

// handleIngressTable passes a routing table from the controller to the ingress.
func (t *ingressTable) handleIngressTable(ctx context.Context, order command.Order) (any, error) {
	defer trySignal(t.resultDue)
	table, err := t.openIngressTable(order.Payload)
	if err != nil {
		return nil, fmt.Errorf("decode the routing table: %w", err)
	}
	t.updating.Lock()
	defer t.updating.Unlock()
	// Commands can overtake each other. A stored table that cannot be read is overwritten.
	if stored, err := t.ingressClient().Table(); err == nil && stored.Version > table.Version {
		table = stored
	}
	if err := t.ingressClient().SetTable(ctx, table); err != nil {
		return nil, fmt.Errorf("update the routing table: %w", err)
	}
	t.version.Store(table.Version)
	return nil, nil
}

func (t *ingressTable) openIngressTable(payload []byte) (table control.Table, err error) {
	var in command.IngressTableIn
	if err := command.Decode(payload, &in); err != nil {
		return table, err
	}
	encoded, err := pki.Open(t.identity.Sealing, in.Table) // the command's signature binds it to this node and purpose
	if err != nil {
		return table, err
	}
	err = json.Unmarshal(encoded, &table)
	return table, err
}

// reportIngress adds the ingress to a report once it has started successfully.
func (t *ingressTable) reportIngress(r *schema.Report) {
	port := ingressPort(t.releases.findResource(schema.IngressService).Resource)
	if port == 0 {
		return
	}
	status := schema.IngressStatus{Port: port}
	if _, err := os.Stat(filepath.Join(t.ingressClient().Dir, control.TableFile)); err == nil {
		status.Table = t.version.Load()
	}
	setInventory(r, schema.InventoryIngress, status)
}

// ingressPort returns the HTTPS port in the arguments of the ingress's service, or 0 for any other resource.
func ingressPort(service schema.Resource) int {
	for _, arg := range service.Args {
		if address, ok := strings.CutPrefix(arg, "--https="); ok && service.Handover {
			_, text, _ := net.SplitHostPort(address)
			port, _ := strconv.Atoi(text)
			return port
		}
	}
	return 0
}
