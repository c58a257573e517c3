package store_test

import (
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestOpenSkipsADeadHostAndThenStartsWithThePrimary(t *testing.T) {
	t.Parallel()
	database := testenv.Database(t)
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	pool, err := store.Open(t.Context(), strings.Replace(database, u.Host, testenv.Blackhole(t)+","+u.Host, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	pool.Reset()
	conn, err := pool.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Release()
	if got := strconv.Itoa(int(conn.Conn().Config().Port)); got != u.Port() {
		t.Errorf("port tried first = %s, want the primary's, %s", got, u.Port())
	}
}

func TestOpenWaitsWhileEveryHostIsReadOnly(t *testing.T) {
	t.Parallel()
	database := testenv.Database(t)
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := store.Connect(t.Context(), database)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if _, err := conn.Exec(t.Context(), "ALTER DATABASE "+u.Path[1:]+" SET default_transaction_read_only = on"); err != nil {
		t.Fatal(err)
	}
	relay := testenv.StartRelay(t, "127.0.0.1:0", u.Host)
	if _, err := store.Open(t.Context(), strings.Replace(database, u.Host, relay.Address+","+u.Host, 1)); !store.Unreachable(err) {
		t.Errorf("Open = %v, want an error that callers retry", err)
	}
}

func TestCredentialWithCARequiresTLS(t *testing.T) {
	t.Parallel()
	ca, err := pki.NewCA("not the server's")
	if err != nil {
		t.Fatal(err)
	}
	pem, _, _ := ca.PEM()
	for ca, want := range map[string]string{string(pem): "tls error", "text": "must contain PEM"} {
		database, _, _ := strings.Cut(testenv.Database(t), "?")
		address, err := store.CredentialURL(schema.Credential{URL: database, CA: ca})
		if err == nil {
			_, err = store.Open(t.Context(), address)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open = %v, want %q", err, want)
		}
	}
}
