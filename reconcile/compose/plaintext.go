package compose

import (
	"fmt"
	"net/netip"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/ipscope"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// plaintextSetting is the setting by which a provider shows that it has no TLS.
const plaintextSetting = "public-plaintext"

// checkPlaintext holds back a consumer that would send its password and data unencrypted to another node's public address.
func (m Mesh) checkPlaintext(consumer Assignment, b Binding) []api.Blocked {
	if !m.RefusePlaintext || b.Node == consumer.Node {
		return nil
	}
	manifest := m.On(b.Module, b.Node).Document
	declared, hasSetting := manifest.Settings[plaintextSetting]
	if !hasSetting && !optionalproviders.Is(b.Module, manifest.Resources) { // their first builds lack the setting
		return nil
	}
	address, _ := netip.ParseAddr(b.Host)
	isPublic := ipscope.IsPublic(address)
	if crossesNAT := b.Host != m.index.nodes[b.Node].Address; !isPublic && !crossesNAT {
		return nil
	}
	for _, provider := range m.index.assigned[b.Node] {
		if provider.Module != b.Module {
			continue
		}
		if settings, _ := resolveSettings(map[string]schema.Setting{plaintextSetting: declared}, provider.Settings); settings[plaintextSetting] == "true" {
			return nil
		}
	}
	accept := fmt.Sprintf("mesh assign %s --node %s --set %s=true", b.Module, b.Node, plaintextSetting)
	if !hasSetting {
		accept = "mesh build " + b.Module + " && " + accept + " --latest"
	}
	return []api.Blocked{{
		Module: consumer.Module, Reason: Unresolved,
		Message: fmt.Sprintf("%s has no TLS, and %s would reach it at the public address %s", b.providerName(), consumer.Node, b.Host),
		Remedy:  fmt.Sprintf("run %s on %s; or, if you trust the network between them: %s", consumer.Module, b.Node, accept),
	}}
}
