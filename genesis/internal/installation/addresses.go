package installation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ControllerURL returns the URL of the controller's API.
func (in *Installation) ControllerURL() string {
	return fmt.Sprintf("https://%s:%d", in.Address, in.Ports.Controller)
}

// GitServerURL returns the URL of the built-in git server.
func (in *Installation) GitServerURL() string { return in.GitServerURLAt(in.Address) }

// GitServerURLAt keeps http in an older installation even if its server now requires TLS, because a repository is
// identified by its URL.
func (in *Installation) GitServerURLAt(address string) string {
	scheme := "http://"
	if in.Keys.HasSafeDefaults() {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(address, strconv.Itoa(in.Ports.Git))
}

// GoProxyURL is always plain HTTP, because build steps have no CA for the git server.
func (in *Installation) GoProxyURL() string {
	return fmt.Sprintf("http://%s:%d/%s", in.Address, in.Ports.Git, gitserve.GoProxy)
}

// SourceURL returns the URL of the repository that Mesh's own modules are built from.
func (in *Installation) SourceURL() string {
	return cmp.Or(in.Services.Source.URL, in.LocalSourceURL())
}

// LocalSourceURL returns the URL of Mesh's source on the built-in git server.
func (in *Installation) LocalSourceURL() string { return in.GitServerURL() + "/mesh.git" }

// WriteAddressesScript writes the installation's addresses and ports to addresses.sh, for scripts to source.
func (in *Installation) WriteAddressesScript() error {
	text := fmt.Sprintf("address=%s\ngit_url=%s\ngo_proxy=%s\nrepositories='%s'\ncontroller_port=%d\nproxy_port=%d\n",
		in.Address, in.GitServerURL(), in.GoProxyURL(), in.Layout().NodePath(layout.Repositories), in.Ports.Controller, in.Ports.Proxy)
	return fsutil.WriteFile(in.Layout().Path("addresses.sh"), []byte(text), 0o644)
}

// RewriteGitURLs moves the repositories on the built-in git server to its new address.
func (in *Installation) RewriteGitURLs(ctx context.Context, tx pgx.Tx, oldAddress string) error {
	from, to := in.GitServerURLAt(oldAddress), in.GitServerURL()
	snapshots := func(server string) string {
		return strings.Replace(server, "http://", "https://", 1) + upload.PathPrefix
	}
	err := errors.Join(catalogue.RewriteRepositoryURLs(ctx, tx, from+"/", to+"/"), catalogue.RewriteRepositoryURLs(ctx, tx, snapshots(from), snapshots(to)))
	if err != nil {
		return err
	}
	return reconcile.RewritePasswordURLs(ctx, tx, from+"/", to+"/")
}

// publicController returns the controller's host:port for other networks, or "".
func (in *Installation) publicController() string {
	if in.PublicAddress == "" {
		return ""
	}
	return net.JoinHostPort(in.PublicAddress, strconv.Itoa(in.Ports.Controller))
}

// SetPublicAddress gives the running controller in.PublicAddress, if it is set. A restored or existing mesh may lack it.
func (in *Installation) SetPublicAddress(ctx context.Context, client api.Caller) error {
	if in.PublicAddress == "" {
		in.warnOfRestoredPublicAddress(ctx, client)
		return nil
	}
	if _, err := api.NetworkAddress.Do(ctx, client, api.NodeAddressIn{Node: in.Node, Public: &in.PublicAddress}); err != nil {
		return fmt.Errorf("set the public address: %w", err)
	}
	return os.RemoveAll(in.Layout().PublicAddressFile()) // a later run must not undo mesh node set-address
}

func (in *Installation) warnOfRestoredPublicAddress(ctx context.Context, client api.Caller) {
	if !in.Restoring {
		return
	}
	if restored, err := api.NetworkAddress.Do(ctx, client, api.NodeAddressIn{Node: in.Node}); err == nil && restored.Public != "" {
		fmt.Fprintf(in.Out, "      warning: %s keeps the public address %s. Point it at this machine, or run: mesh node set-address %[1]s --public ADDRESS\n",
			in.Node, restored.Public)
	}
}
