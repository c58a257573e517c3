package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/schema"
)

func (r *Restorer) putKeys(ctx context.Context) (string, error) {
	if err := r.putInstallation(r.kept); err != nil {
		return "", err
	}
	if _, err := r.makeKeys(ctx); err != nil {
		return "", err
	}
	return "authority, declaration key, identity of node " + r.Node + ", operator credential (operator.json)", nil
}

func (r *Restorer) loadDatabase(ctx context.Context) (string, error) {
	if exists(r.adopted()) {
		return "the mesh goes on with it", nil
	}
	if _, err := r.prepareDatabase(ctx); err != nil {
		return "", err
	}
	// The host may have been told already what followed from it, and believes no other of its kind.
	if resumed, err := reconcile.Resumed(ctx, r.databaseCredential(controllerRole, r.keys.controllerRole).URL, r.begun.Epoch); err != nil || resumed {
		return "it was loaded, and the epoch has begun", err
	}
	databases := reconcile.Databases{
		Controller: r.databaseCredential(controllerRole, r.keys.controllerRole).URL,
		Catalogue:  r.databaseCredential(catalogueRole, r.keys.catalogueRole).URL,
		Superuser:  r.databaseURL("postgres", r.keys.superuser, databaseName),
	}
	err := r.entries(func(entries *archive.Reader) error {
		return reconcile.LoadBackup(ctx, databases, r.backup, func(ctx context.Context, tx pgx.Tx) error {
			if err := backup.Load(ctx, tx, entries); err != nil {
				return err
			}
			return r.moveRepositories(ctx, tx)
		})
	})
	return fmt.Sprintf("%d nodes, %d modules", len(r.backup.Nodes), len(r.backup.Held)+len(r.backup.Rebuilt)+len(r.backup.Included)), err
}

// moveRepositories gives the repositories that the first machine serves their address of now.
func (r *Restorer) moveRepositories(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `UPDATE catalogue.repositories SET url = $2 || substr(url, length($1) + 1) WHERE starts_with(url, $1)`, r.gitURLBefore()+"/", r.gitURL()+"/")
	if err != nil {
		return fmt.Errorf("move repositories: %w", err)
	}
	return nil
}

func (r *Restorer) gitURLBefore() string {
	return "http://" + net.JoinHostPort(r.backup.Address, strconv.Itoa(r.ports.Git))
}

func (r *Restorer) fillRegistry(ctx context.Context) (string, error) {
	if exists(r.adopted()) {
		return "the mesh goes on with it", nil
	}
	client, err := r.registryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	defer os.Remove(r.spooled())
	err = r.entries(func(entries *archive.Reader) error { return backup.Artifacts(ctx, entries, client, r.spool) })
	if err != nil {
		return "", err
	}
	for _, release := range r.backup.Releases {
		if !release.Current {
			continue
		}
		// Other modules' FROM instructions find the image by this tag.
		if err := client.SetNewest(ctx, release.Module, release.Digest); err != nil {
			return "", err
		}
	}
	names := make([]string, len(r.backup.Held))
	for i, m := range r.backup.Held {
		names[i] = m.Module
		manifest, err := client.Manifest(ctx, m.Module, m.Digest)
		if err != nil {
			return "", err
		}
		if err := writeJSON(r.resultFile(m.Module), schema.Result{Module: m.Module, Digest: m.Digest, Manifest: &manifest}); err != nil {
			return "", err
		}
	}
	return strings.Join(names, ", "), nil
}

func (r *Restorer) spooled() string { return filepath.Join(r.layout().temporary(), "blob") }

// spool keeps what a registry may ask for twice.
func (r *Restorer) spool(content io.Reader) (func() (io.ReadCloser, error), error) {
	name := r.spooled()
	file, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(file, content)
	return func() (io.ReadCloser, error) { return os.Open(name) }, errors.Join(err, file.Close())
}

// resume begins the epoch, and gives the host the control plane.
func (r *Restorer) resume(ctx context.Context) (string, error) {
	if !exists(r.adopted()) {
		input, err := r.resumeInput(ctx)
		if err != nil {
			return "", err
		}
		first, err := reconcile.Resume(ctx, input)
		if err != nil {
			return "", err
		}
		if err := r.begins(ctx, first); err != nil {
			return "", err
		}
	}
	return r.handOver(ctx)
}

func (r *Restorer) resumeInput(ctx context.Context) (reconcile.ResumeInput, error) {
	input := reconcile.ResumeInput{Backup: r.backup, Epoch: r.begun.Epoch, Address: r.Address}
	var err error
	if input.Config, err = r.controllerConfig(); err != nil {
		return input, err
	}
	ground, err := r.ground().known(ctx)
	if err != nil {
		return input, err
	}
	input.Foundation, input.Registry = ground.resources, ground.registry
	input.Settings = r.settings()
	input.Given, err = r.given(input.Config)
	input.Given = append(input.Given, ground.given...)
	return input, err
}

// awaitBuilder waits until the builder that was declared with the rest takes work.
func (r *Restorer) awaitBuilder(ctx context.Context) (string, error) {
	if !slices.ContainsFunc(r.backup.Held, func(m archive.Module) bool { return m.Module == builderModule }) {
		return "none was on " + r.Node, nil
	}
	client := r.client()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	return r.takesWork(ctx, client)
}

// proveHeard is the proof, once the restored mesh has heard what this machine runs: no backup says that.
func (r *Restorer) proveHeard(ctx context.Context) (string, error) {
	client := r.client()
	defer client.Close()
	waiting, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	_, err := until(waiting, func() (string, error) {
		shown, err := api.NodeShow.Do(waiting, client, api.NodeRef{Node: r.Node})
		if err == nil && (len(shown.Resources) == 0 || shown.Node.State == api.NodePushed) {
			err = fmt.Errorf("the host of %s has not said yet what runs there", r.Node)
		}
		return "", err
	})
	if err != nil {
		return "", err
	}
	return r.prove(ctx)
}
