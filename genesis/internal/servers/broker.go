package servers

import (
	"context"
	"net"
	"net/url"
	"strconv"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/schema"
)

const (
	brokerAdministrator = "genesis"
	// ControllerAccount is the broker account of the controllers.
	ControllerAccount = "controller"
)

// CreateBrokerAccounts creates the controller's and the node's accounts, and declares the queues.
func (f *Foundation) CreateBrokerAccounts(ctx context.Context) error {
	admin := f.Backend().BrokerAdmin()
	for _, account := range []bus.Account{bus.ControllerAccount(f.Keys.ControllerAccount), bus.NodeAccount(f.Node, f.Keys.NodeAccount)} {
		if err := admin.PutAccount(ctx, account); err != nil {
			return err
		}
	}
	config, err := f.ControllerBrokerConfig()
	if err != nil {
		return err
	}
	conn := bus.Dial(ctx, config)
	defer conn.Close()
	return bus.DeclareNode(ctx, conn, f.Node)
}

// ControllerBrokerConfig returns the configuration with which the installer connects as the controller.
func (f *Foundation) ControllerBrokerConfig() (bus.Config, error) {
	credential, err := f.BrokerCredential(ControllerAccount, f.Keys.ControllerAccount)
	if err != nil {
		return bus.Config{}, err
	}
	config := bus.NewConfig(credential)
	config.Name = "genesis"
	return config, nil
}

// BrokerCredential returns the credential with which an account connects to the broker.
func (f *Foundation) BrokerCredential(account, password string) (schema.Credential, error) {
	if f.External.HasBroker() {
		return f.External.BrokerAccount(account, password), nil
	}
	fingerprint, err := f.Fingerprint(keys.BrokerServer)
	return schema.Broker{Addresses: f.BrokerAddress(), Fingerprint: fingerprint}.Credential(url.UserPassword(account, password)), err
}

// BrokerAddress returns the host and port of Mesh's own broker, or "" if the broker is external.
func (f *Foundation) BrokerAddress() string {
	if f.External.HasBroker() {
		return ""
	}
	return net.JoinHostPort(f.Address, strconv.Itoa(f.Ports.Broker))
}
