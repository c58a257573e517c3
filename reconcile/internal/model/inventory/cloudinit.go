package inventory

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The module that builds mesh-host, and its artifact.
const (
	hostModule   = "host"
	hostArtifact = "program"
)

// hostBuild identifies the build of mesh-host that an invited machine downloads.
type hostBuild struct{ manifest, archive string }

// findHostBuild returns the newest build of mesh-host for an architecture.
func findHostBuild(ctx context.Context, q Queryer, arch string) (hostBuild, error) {
	var found hostBuild
	var manifest schema.Manifest
	err := q.QueryRow(ctx, `SELECT digest, document FROM mesh.manifests WHERE module = $1 AND NOT lost`, hostModule).Scan(&found.manifest, &manifest)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return found, fmt.Errorf("read the manifest of module %s: %w", hostModule, err)
	}
	built, ok := manifest.Artifacts[hostArtifact]
	if !ok {
		return found, &api.Error{
			Code: api.CodeBlocked, Message: "the module host has no build, so a new machine cannot download mesh-host", Remedy: "mesh build host",
		}
	}
	platform := "linux/" + arch
	if !slices.Contains(built.Platforms, platform) {
		return found, &api.Error{
			Code:    api.CodeBlocked,
			Message: fmt.Sprintf("the module host is built for %s, but not for %s", strings.Join(built.Platforms, " and "), platform),
			Remedy:  "join the first " + arch + " machine without --cloud-init, and then run: mesh build host",
		}
	}
	found.archive = built.Digest
	if variant, ok := built.Variants[platform]; ok {
		found.archive = variant.Digest
	}
	return found, nil
}

// InvitedHostArchive returns the module and the digest of the tar file with mesh-host that an invitation names. It fails
// unless the invitation is still unused and valid.
func InvitedHostArchive(ctx context.Context, q Queryer, in api.HostDownloadIn) (module, digest string, err error) {
	var invited invitation
	if CheckName(in.Node) != nil {
		return "", "", invalidInputError("%.70q is not the name of a node", in.Node)
	}
	err = q.QueryRow(ctx, `
SELECT coalesce(host_archive, ''), rejoin, expires_at, expires_at <= mesh.mesh_now(), broker FROM mesh.invitations
WHERE node = $1 AND nonce_sha256 = $2`, in.Node, nonceHash(in.Nonce)).Scan(&digest, &invited.rejoin, &invited.expires, &invited.expired, &invited.broker)
	var problem string
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		problem = "was not issued by this mesh, or a newer one replaced it"
	case err != nil:
		return "", "", fmt.Errorf("read the invitation for node %s: %w", in.Node, err)
	case invited.broker != nil:
		problem, invited.rejoin = "was already used", true
	case invited.expired:
		problem = "expired at " + invited.expires.UTC().Format(time.RFC3339)
	case digest == "":
		problem = "is not for cloud-init"
	default:
		return hostModule, digest, nil
	}
	return "", "", &api.Error{
		Code: api.CodeForbidden, Message: "the invitation of node " + in.Node + " " + problem, Remedy: invited.reinviteCommand(in.Node) + " --cloud-init",
	}
}

// lastCertificate returns the end of a PEM chain, which is the CA.
func lastCertificate(chain []byte) (last string) {
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			last = string(pem.EncodeToMemory(block))
		}
	}
	return last
}
