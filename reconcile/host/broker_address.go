package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// brokerFile holds a [declaredBroker].
const brokerFile = "broker.json"

// declaredBroker is the last broker that a declaration specified. The host keeps its account and password.
type declaredBroker struct {
	// Replaces is the digest of the URL that the host joined with. Joining again changes the password in that URL, and so
	// discards a broker that may be out of date.
	Replaces string        `json:"replaces"`
	Broker   schema.Broker `json:"broker"`
}

func (e *environment) joinedBrokerDigest() string { return schema.Digest([]byte(e.cfg.Broker.URL)) }

// brokerCredential returns the credential from the configuration, with the addresses and trust of the declared broker.
func (e *environment) brokerCredential() (schema.Credential, error) {
	var declared declaredBroker
	if err := files.ReadJSON(e.layout.statePath(brokerFile), &declared); err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.Warn("failed to read the broker's addresses; using those in the configuration", "error", err)
	}
	joined, err := url.Parse(e.cfg.Broker.URL)
	if err != nil || declared.Replaces != e.joinedBrokerDigest() {
		return *e.cfg.Broker, nil //nolint:nilerr // package bus reports an invalid URL without quoting its password
	}
	return declared.Broker.Credential(joined.User), nil
}

// followDeclaredBroker stores the broker that d specifies, and moves to it if the current server is not part of it.
func (a *acceptor) followDeclaredBroker(d *schema.Declaration) error {
	raw, ok := d.Host.Config[schema.ConfigBroker]
	if !ok {
		return nil
	}
	declared := declaredBroker{Replaces: a.joinedBrokerDigest()}
	err := json.Unmarshal(raw, &declared.Broker)
	if err == nil {
		err = bus.NewConfig(declared.Broker.Credential(url.User(bus.NodeName(a.cfg.Node)))).Check()
	}
	if err != nil {
		a.log.Error("ignoring the declaration's broker", "error", err)
		return nil
	}
	if err := files.WriteJSON(a.layout.statePath(brokerFile), declared); err != nil {
		return fmt.Errorf("save the broker's addresses: %w", err)
	}
	if conn := a.broker.Load(); conn != nil {
		conn.LeaveRemovedServers()
	}
	return nil
}
