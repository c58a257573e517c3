package testenv

import (
	"net/url"
	"testing"

	"github.com/mesh-control/mesh/internal/test/membroker"
)

// MemoryBroker starts an empty broker in this process, which stops after the test. See [membroker] for its limits.
func MemoryBroker(t testing.TB) BrokerInfo {
	t.Helper()
	b := membroker.Start(t)
	address := url.URL{Scheme: "amqps", User: url.UserPassword(membroker.User, membroker.Password), Host: b.Host, Path: "/"}
	return BrokerInfo{
		URL: address.String(), AdminURL: b.AdminURL, User: membroker.User, Password: membroker.Password,
		Fingerprint: b.Fingerprint, Host: b.Host, CA: b.CA,
	}
}

// ControllerBroker returns a broker for a test's controller, the same from each call. It is a [MemoryBroker], unless the test
// [runsAsInstalled] or has called [UseRabbitMQ].
func ControllerBroker(t testing.TB) BrokerInfo {
	t.Helper()
	SkipShort(t)
	if _, leased := servers.leased.Load(t); leased || runsAsInstalled(t) {
		return CleanBroker(t)
	}
	if broker, ok := servers.inMemory.Load(t); ok {
		return broker.(BrokerInfo)
	}
	broker := MemoryBroker(t)
	servers.inMemory.Store(t, broker)
	t.Cleanup(func() { servers.inMemory.Delete(t) })
	return broker
}

// UseRabbitMQ makes [ControllerBroker] return a [CleanBroker]. A test that depends on the broker's behaviour calls it first.
func UseRabbitMQ(t testing.TB) {
	t.Helper()
	CleanBroker(t)
}
