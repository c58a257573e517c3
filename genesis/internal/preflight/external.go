package preflight

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

// Timeouts for all checks of one external service, and for connecting to one of its hosts.
const (
	serviceTimeout = 30 * time.Second
	hostTimeout    = 5 * time.Second
)

// minPostgresVersion is the oldest major version that Mesh supports.
const minPostgresVersion = 14

// CheckExternal checks each external server. A database, broker or bucket that this installation has not used
// yet must not belong to a mesh.
func (t Target) CheckExternal(ctx context.Context) []Check {
	saved, _ := t.Layout.ReadExternal() // the installer has already read it
	var checks []Check
	run := func(name string, c, before schema.Credential, check func(ctx context.Context, isNew bool) Check) {
		if c.URL != "" {
			ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
			defer cancel()
			checks = append(checks, check(ctx, external.Address(c) != external.Address(before)).withName(name))
		}
	}
	run("database", t.External.Database, saved.Database, t.checkDatabase)
	run("broker", t.External.Broker, saved.Broker, t.checkBroker)
	run("storage", t.External.S3, saved.S3, t.checkS3)
	run("repository", t.External.Source, saved.Source, t.checkSourceRepository)
	return checks
}

func failedCheck(fix, format string, args ...any) Check {
	return Check{Level: Fail, Message: fmt.Sprintf(format, args...), Fix: fix}
}

// databaseFacts describes the primary server and the login's privileges.
type databaseFacts struct {
	version                            int
	encoding                           string
	readOnly, canCreate, tls, hasAMesh bool
}

func readDatabaseFacts(ctx context.Context, c schema.Credential) (f databaseFacts, err error) {
	url, err := store.CredentialURL(c)
	if err != nil {
		return f, err
	}
	conn, err := store.Connect(ctx, url)
	if err != nil {
		return f, err
	}
	defer conn.Close(ctx)
	_, f.tls = conn.PgConn().Conn().(*tls.Conn)
	err = conn.QueryRow(ctx, `
SELECT current_setting('server_version_num')::int / 10000, current_setting('server_encoding'), current_setting('transaction_read_only')::bool,
  has_database_privilege(current_database(), 'CREATE') AND has_database_privilege(current_database(), 'TEMPORARY'),
  EXISTS (SELECT FROM pg_namespace WHERE nspname IN ('mesh', 'catalogue'))`).Scan(&f.version, &f.encoding, &f.readOnly, &f.canCreate, &f.hasAMesh)
	return f, err
}

func (t Target) checkDatabase(ctx context.Context, isNew bool) Check {
	c := t.External.Database
	address := external.Address(c)
	facts, err := readDatabaseFacts(ctx, c)
	switch {
	case err != nil:
		return failedCheck("check --database, --database-password-file, --database-ca and the server's pg_hba.conf", "cannot use %s: %v", address, err)
	case facts.version < minPostgresVersion:
		return failedCheck(fmt.Sprintf("use PostgreSQL %d or later", minPostgresVersion), "%s runs PostgreSQL %d", address, facts.version)
	case facts.readOnly:
		return failedCheck("list the primary and all standbys in --database", "%s is read-only", address)
	case facts.encoding != "UTF8":
		return failedCheck("create the database with ENCODING 'UTF8'", "%s has the encoding %s", address, facts.encoding)
	case !facts.canCreate:
		return failedCheck("run ALTER DATABASE … OWNER TO that user", "the user cannot create schemas and temporary tables in %s", address)
	case isNew && facts.hasAMesh && !t.runsOnExternal(external.Services.HasDatabase):
		return failedCheck("pass an empty database, or delete that mesh with DROP SCHEMA mesh, catalogue CASCADE", "%s already contains a mesh", address)
	case !facts.hasAMesh && t.runsOnExternal(external.Services.HasDatabase):
		return failedCheck("correct --database, or restore a backup", "%s does not contain this mesh", address)
	}
	if check, failed := checkHosts(ctx, "--database", external.Hosts(c), isNew, nil); failed {
		return check
	}
	if !facts.tls || c.CA == "" {
		if isNew && !t.Restoring && slices.ContainsFunc(external.Hosts(c), func(host string) bool { return isPublicHost(ctx, host) }) {
			return failedCheck("pass --database-ca FILE, or --database-ca system for a public CA", "%s is a public address, and its server would not be verified", address)
		}
		return Check{Level: Warn, Message: "the connection to " + address + " does not verify the server", Fix: "enable TLS on the server, and pass --database-ca"}
	}
	return okCheck("PostgreSQL %d at %s", facts.version, address)
}

// isPublicHost reports whether a HOST:PORT has an address on the internet.
func isPublicHost(ctx context.Context, hostAndPort string) bool {
	host, _, _ := net.SplitHostPort(hostAndPort)
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // checkHosts reports a name that does not resolve
	tailscale := netip.MustParsePrefix("100.64.0.0/10")
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return a.IsGlobalUnicast() && !a.IsPrivate() && !tailscale.Contains(a.Unmap())
	})
}

// runsOnExternal reports whether the mesh is already installed, with the given server external.
func (t Target) runsOnExternal(has func(external.Services) bool) bool {
	saved, _ := t.Layout.ReadExternal()
	return has(saved) && t.Layout.HandedOver()
}

func (t Target) checkBroker(ctx context.Context, isNew bool) Check {
	c, admin := t.External.Broker, t.External.BrokerAdmin
	address := external.Address(c)
	trust, err := pki.NewTrust(nil, c.CA)
	if err != nil {
		return failedCheck("correct --broker-ca", "%v", err)
	}
	if check, failed := checkHosts(ctx, "--broker and --broker-ca", external.Hosts(c), isNew, trust.ClientConfig); failed {
		return check
	}
	accounts, err := bus.NewAdmin(admin).PasswordHashes(ctx)
	if errors.Is(err, bus.ErrRefused) {
		return failedCheck("check --broker-password-file, and run rabbitmqctl set_user_tags "+admin.User+" administrator",
			"the management API at %s refuses the user %s", external.Address(admin), admin.User)
	}
	if err != nil {
		return failedCheck("enable the plugin rabbitmq_management, and check --broker-management",
			"cannot use the management API at %s: %v", external.Address(admin), err)
	}
	// Controllers delete the accounts of nodes that they do not know, so two meshes cannot share a broker.
	_, hasAMesh := accounts[bus.ControllerName]
	if isNew && hasAMesh && !t.Restoring && !t.runsOnExternal(external.Services.HasBroker) {
		return failedCheck("pass another broker, or delete the user "+bus.ControllerName+" and the queues if that mesh is gone",
			"another mesh uses %s", address)
	}
	if check, failed := checkHosts(ctx, "--broker-management", external.Hosts(admin), isNew, nil); failed {
		return check
	}
	return okCheck("RabbitMQ at %s", address)
}

// checkHosts connects to every host, with TLS if tlsFor is set. A wrong address would otherwise go unnoticed
// until a failover. For addresses that have worked before, a failure is only a warning.
func checkHosts(ctx context.Context, flags string, hosts []string, isNew bool, tlsFor func(host string) *tls.Config) (_ Check, failed bool) {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	problems := make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, address := range hosts {
		wg.Go(func() {
			dial := (&net.Dialer{}).DialContext
			if tlsFor != nil {
				host, _, _ := net.SplitHostPort(address)
				dial = (&tls.Dialer{Config: tlsFor(host)}).DialContext
			}
			conn, err := dial(ctx, "tcp", address)
			if err != nil {
				problems[i] = fmt.Errorf("cannot connect to %s: %w", address, err)
				return
			}
			conn.Close()
		})
	}
	wg.Wait()
	err := errors.Join(problems...)
	if err == nil {
		return Check{}, false
	}
	check := failedCheck("start the server, or correct "+flags, "%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	if !isNew {
		check.Level = Warn
	}
	return check, true
}

func (t Target) checkS3(ctx context.Context, isNew bool) Check {
	address := external.Address(t.External.S3)
	if err := server.CheckS3(ctx, t.External.S3); err != nil {
		return failedCheck("create the bucket, and check --s3, --s3-region and --s3-credentials-file", "cannot use %s: %v", address, err)
	}
	// A registry deletes the images that its own mesh does not need, so two meshes cannot share a prefix.
	if isNew && !t.Restoring && !t.runsOnExternal(external.Services.HasS3) {
		if used, err := server.S3HasRepositories(ctx, t.External.S3); err != nil {
			return failedCheck("allow the key to list the bucket", "cannot list %s: %v", address, err)
		} else if used {
			return failedCheck("pass another bucket or prefix, or delete its directory docker/ if that registry is gone",
				"%s already contains a registry", address)
		}
	}
	return okCheck("S3 at %s", address)
}

func (t Target) checkSourceRepository(ctx context.Context, _ bool) Check {
	c := t.External.Source
	if _, err := exec.LookPath("git"); err != nil {
		return failedCheck("apt-get install git", "git is not installed; --source-repository requires it")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(c.URL, "/")+"/info/refs?service=git-upload-pack", nil)
	if err != nil {
		return failedCheck("correct --source-repository", "%v", err)
	}
	if c.Password != "" {
		request.SetBasicAuth(cmp.Or(c.User, "git"), c.Password)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return failedCheck("correct --source-repository", "cannot reach the git server: %v", err)
	}
	response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return okCheck("%s", c.URL)
	case http.StatusNotFound:
		return Check{Level: Warn, Message: c.URL + " does not exist", Fix: "create it empty, unless the server creates a repository at the first push"}
	}
	return failedCheck("check --source-repository and --source-token-file", "%s returned %s", c.URL, response.Status)
}
