package store

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// caParameter is a URL parameter that holds [schema.Credential.CA]. The standard sslrootcert requires a file, and the
// controller's file system is read-only.
const caParameter = "mesh_ca"

// Timeouts for connecting to one server. The shorter applies if there is another server to try.
const (
	connectTimeout  = 10 * time.Second
	failoverTimeout = 3 * time.Second
)

// sessionSettings run on every new connection. Proxies reject them as startup parameters.
//
// JIT compilation can take seconds on a busy machine, while Mesh's queries take milliseconds.
const sessionSettings = `SET jit = off; SET idle_in_transaction_session_timeout = '60s'`

// deadClientSettings make the server release the locks of a client whose machine has lost power.
var deadClientSettings = fmt.Sprintf(
	`SET tcp_keepalives_idle = %.0f; SET tcp_keepalives_interval = %.0f; SET tcp_keepalives_count = %d; SET tcp_user_timeout = %d`,
	failover.KeepAlive.Idle.Seconds(), failover.KeepAlive.Interval.Seconds(), failover.KeepAlive.Count, failover.DeadAfter.Milliseconds())

// CredentialURL returns the URL to pass to [Open]. If the credential has a CA, the connection requires TLS and verifies
// the server's name, unless the URL has an sslmode without verification.
func CredentialURL(c schema.Credential) (string, error) {
	address := c.URL
	if address == "" {
		if c.Host == "" || c.User == "" {
			return "", errors.New("the database credential must have either a url, or both a host and a user")
		}
		host := net.JoinHostPort(c.Host, strconv.Itoa(cmp.Or(c.Port, 5432)))
		u := url.URL{Scheme: "postgres", User: url.UserPassword(c.User, c.Password), Host: host, Path: "/" + cmp.Or(c.Database, "mesh")}
		address = u.String()
	}
	if c.CA == "" {
		return address, nil
	}
	// net/url cannot parse every URL that lists several hosts.
	address, rawQuery, _ := strings.Cut(address, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return "", errInvalidURL
	}
	if mode := query.Get("sslmode"); mode != "" && !strings.HasPrefix(mode, "verify-") {
		return c.URL, nil // the installer's own credentials have a CA even if the server does not use TLS
	}
	query.Set("sslmode", "verify-full")
	query.Set(caParameter, c.CA)
	return address + "?" + strings.ReplaceAll(query.Encode(), "+", "%20"), nil
}

// HasCA reports whether a URL from [CredentialURL] verifies the server against a CA.
func HasCA(url string) bool { return strings.Contains(url, caParameter+"=") }

// errInvalidURL replaces the parser's error, which may quote the password.
var errInvalidURL = errors.New("invalid URL; expected postgres://user:password@host:port/database, with commas between several host:port")

// Connect opens a single connection, configured like those of a [Pool].
func Connect(ctx context.Context, url string) (*pgx.Conn, error) {
	config, err := parseConfig(url)
	if err != nil {
		return nil, fmt.Errorf("connect to database: %w", err)
	}
	return pgx.ConnectConfig(ctx, config.ConnConfig)
}

func parseConfig(url string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, errInvalidURL
	}
	c := &config.ConnConfig.Config
	c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], applicationName)
	if err := applyCA(c); err != nil {
		return nil, err
	}
	c.DialFunc, c.AfterConnect, config.AfterConnect = failover.Dial, configureSession, useFasterJSON
	if len(serverAddresses(c)) == 1 {
		c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
		return config, nil
	}
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, failoverTimeout)
	if c.ValidateConnect == nil {
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	preferLastPrimary(config)
	return config, nil
}

func applyCA(c *pgconn.Config) error {
	roots, err := pki.Roots(c.RuntimeParams[caParameter])
	if err != nil {
		return err
	}
	delete(c.RuntimeParams, caParameter)
	if roots == nil {
		return nil
	}
	for _, server := range servers(c) {
		if server.TLSConfig != nil { // nil for a Unix socket
			server.TLSConfig.RootCAs, server.TLSConfig.MinVersion = roots, tls.VersionTLS12
		}
	}
	return nil
}

func configureSession(ctx context.Context, conn *pgconn.PgConn) error {
	settings := sessionSettings
	if server, ok := conn.Conn().RemoteAddr().(*net.TCPAddr); ok && !server.IP.IsLoopback() {
		settings += "; " + deadClientSettings
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	return conn.Exec(ctx, settings).Close()
}

// AllowSlowReader lets the caller pause while it reads the results of tx. Otherwise the server treats a client whose
// buffers stay full as dead.
func AllowSlowReader(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `SET LOCAL tcp_user_timeout = 0`)
	return err
}

// servers lists the connection attempts in order. With sslmode=prefer, each server has two.
func servers(c *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func serverAddresses(c *pgconn.Config) []string {
	var addresses []string
	for _, server := range servers(c) {
		addresses = append(addresses, net.JoinHostPort(server.Host, strconv.Itoa(int(server.Port))))
	}
	return slices.Compact(addresses)
}

// preferLastPrimary makes the pool start with the server that it last connected to. pgx always starts with the first, so
// every new connection would wait for a timeout while that server is down.
func preferLastPrimary(config *pgxpool.Config) {
	var primary atomic.Value // host:port, as resolved
	afterConnect := config.AfterConnect
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		primary.Store(conn.PgConn().Conn().RemoteAddr().String())
		return afterConnect(ctx, conn)
	}
	config.BeforeConnect = func(ctx context.Context, c *pgx.ConnConfig) error {
		last, known := primary.Load().(string)
		if !known {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, c.ConnectTimeout)
		defer cancel()
		all := servers(&c.Config)
		first := max(0, slices.IndexFunc(all, func(server *pgconn.FallbackConfig) bool {
			ips, _ := c.LookupFunc(ctx, server.Host) // connecting reports the error
			return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, strconv.Itoa(int(server.Port))) == last })
		}))
		c.Host, c.Port, c.TLSConfig = all[first].Host, all[first].Port, all[first].TLSConfig
		c.Fallbacks = slices.Concat(all[first+1:], all[:first])
		return nil
	}
}
