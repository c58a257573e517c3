package servers

import (
	"context"
	"net"
	"net/url"
	"strconv"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/internal/bus"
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
	fingerprint, err := f.Fingerprint(keys.BrokerServer)
	if err != nil {
		return err
	}
	conn := bus.Dial(ctx, bus.Config{
		URL: f.BrokerURL(ControllerAccount, f.Keys.ControllerAccount), Fingerprints: []string{fingerprint}, Name: "genesis",
	})
	defer conn.Close()
	return bus.DeclareNode(ctx, conn, f.Node)
}

// BrokerURL returns an account's AMQP URL.
func (f *Foundation) BrokerURL(account, password string) string {
	return (&url.URL{Scheme: "amqps", User: url.UserPassword(account, password), Host: f.BrokerAddress(), Path: "/"}).String()
}

// BrokerAddress returns the broker's host and port.
func (f *Foundation) BrokerAddress() string {
	return net.JoinHostPort(f.Address, strconv.Itoa(f.Ports.Broker))
}
