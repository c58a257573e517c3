// Package serverupgrade takes the modules that run Mesh's bundled servers to the major versions of the imported release, or back.
//
// For a database it deploys a transition image, has each node convert its data, and deploys the plain image; package convert explains
// why. The servers work in every state between those steps, and a repeated run finds its place from the registry and the nodes. The
// sequence is not the controller's, because it stops the controller's database and broker.
package serverupgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/convert"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

const (
	broker  = "broker"
	cluster = "postgres-cluster"
)

// ErrManual marks a server that the operator must upgrade another way. It was not changed.
var ErrManual = errors.New("not upgraded")

// Mesh is the running mesh.
type Mesh interface {
	// Nodes returns a module's nodes. It fails if a deploy would not give all of them this machine's image.
	Nodes(ctx context.Context, module string) ([]string, error)
	// Manifest returns a module's current build. A restored registry does not tag it as the newest.
	Manifest(ctx context.Context, store *registry.Client, module string) (schema.Manifest, error)
	// Activity describes an unfinished release or backup run, or returns "".
	Activity(ctx context.Context) (string, error)
	// Build builds a module on its current image, and Deploy releases that build.
	Build(ctx context.Context, module string) error
	Deploy(ctx context.Context, module string) error
	// Exec runs a command in the container of a module's server, and returns its output.
	Exec(ctx context.Context, module, node string, command []string) ([]byte, error)
}

// Upgrader changes the versions of one installation's servers.
type Upgrader struct {
	Mesh     Mesh
	Registry *registry.Client
	Layout   layout.Layout
	Program  string // path of mesh-genesis
	Out      io.Writer
}

// operation is the work on one module.
type operation struct {
	Upgrader
	images.Server
	module string
	nodes  []string
}

func (u Upgrader) newOperation(ctx context.Context, module string) (o operation, err error) {
	o = operation{Upgrader: u, module: module}
	if o.Server, err = images.ReadServer(u.Layout, ownmodules.ServerImage(module, ownmodules.InstalledTag)); err != nil {
		return o, err
	}
	o.nodes, err = u.Mesh.Nodes(ctx, module)
	return o, err
}

var series = ownmodules.Series

func (o operation) plan() convert.Plan {
	return convert.Plan{Module: o.module, From: series(o.Change.From), To: series(o.Change.To)}
}

func (o operation) transitionImage() string {
	return ownmodules.ServerImage(o.module, o.plan().From+"-to-"+o.plan().To)
}

func (o operation) printf(format string, args ...any) {
	fmt.Fprintf(o.Out, o.module+": "+format+"\n", args...)
}

// Upgrade takes a module to the release's version of its server.
func (u Upgrader) Upgrade(ctx context.Context, module string) error {
	o, err := u.newOperation(ctx, module)
	if err != nil {
		return err
	}
	if !o.Change.Unfinished {
		if o.Shipped == "" {
			return fmt.Errorf("%w: mesh-genesis upgrade has imported no image for it", ErrManual)
		}
		if !ownmodules.IsEarlierSeries(o.Current, o.Shipped) {
			o.printf("version %s is up to date", series(o.Current))
			return nil
		}
		o.Change = images.Change{From: o.Current, To: o.Shipped}
	}
	return o.change(ctx, o.Change.From, o.Change.To, false)
}

// Revert returns a module to the version and the data from before its upgrade.
func (u Upgrader) Revert(ctx context.Context, module string, discardWrites bool) error {
	o, err := u.newOperation(ctx, module)
	if err != nil {
		return err
	}
	switch {
	case o.Change.From == "":
		return errors.New("it has not been upgraded, so there is nothing to revert")
	case o.Current == o.Change.From && !o.Change.Unfinished:
		o.printf("already at version %s", series(o.Current))
		return nil
	case module == broker && !o.Change.Unfinished:
		return errors.New("it cannot be reverted, because its old data has accounts that may have been revoked since")
	}
	return o.change(ctx, o.Change.To, o.Change.From, discardWrites)
}

// DeleteOldData deletes the data that a module's upgrades and reverts have retained.
func (u Upgrader) DeleteOldData(ctx context.Context, module string) error {
	o, err := u.newOperation(ctx, module)
	if err != nil {
		return err
	}
	switch {
	case !convert.Supports(module):
		return errors.New("only postgres, mesh-mysql and mesh-redis retain old data")
	case o.Change.Unfinished:
		return errors.New("its change of version is unfinished: repeat that command first")
	case len(o.nodes) == 0:
		return errors.New("it runs on no node")
	}
	for _, node := range o.nodes {
		if _, err := u.Mesh.Exec(ctx, module, node, o.plan().DeleteOldDataCommand()); err != nil {
			return fmt.Errorf("delete the old data on %s: %w", node, err)
		}
		o.printf("deleted the old data on %s", node)
	}
	return nil
}

// change moves the module from the image origin to the image target.
func (o operation) change(ctx context.Context, origin, target string, discardWrites bool) error {
	if o.module == cluster && len(o.nodes) > 0 {
		return fmt.Errorf("%w: its members must all have one version; see \"Upgrade to another major version\" in the guide to postgres-cluster", ErrManual)
	}
	hasData := convert.Supports(o.module) && len(o.nodes) > 0
	installed, err := o.installedImage(ctx, hasData)
	if err != nil {
		return err
	}
	if hasData && installed == "" {
		return o.replaceLostImage(ctx, target)
	}
	if !hasData || installed == target {
		return o.finish(ctx, target)
	}
	if installed == origin {
		if err := o.checkNodes(ctx, target, discardWrites); err != nil {
			return err
		}
		if err := o.startTransition(ctx, origin); err != nil {
			return err
		}
	} else if err := o.resumeTransition(ctx); err != nil {
		return err
	}
	switch unchanged, err := o.convertNodes(ctx, target, discardWrites); {
	case unchanged:
		return errors.Join(err, o.finish(ctx, origin))
	case err != nil:
		return fmt.Errorf("%w\nrepeat the command to continue", err)
	}
	if err := o.finish(ctx, target); err != nil {
		return err
	}
	o.printf("the data of version %s stays in /var/lib/mesh/%s/data/.upgrade until you pass --delete-old-data", series(origin), o.module)
	return nil
}

// installedImage returns the name of the image that the module's next build would use.
func (o operation) installedImage(ctx context.Context, required bool) (string, error) {
	known := []string{o.Change.From, o.Change.To, o.transitionImage()}
	installed, err := o.Identify(ctx, o.Registry, known...)
	if err != nil {
		return "", err
	}
	if installed == "" && required {
		manifest, err := o.Mesh.Manifest(ctx, o.Registry, o.module)
		if err == nil {
			err = o.RecoverFromBuild(ctx, o.Registry, manifest)
		}
		if registry.NotFound(err) {
			return "", nil
		}
		if err != nil {
			return "", fmt.Errorf("find the image of version %s: %w; import it with mesh registry import PATH %s", series(o.Current), err, o.Current)
		}
		return o.installedImage(ctx, false)
	}
	if installed != "" && !slices.Contains(known, installed) {
		return "", fmt.Errorf("%w: %s is an image of your own, whose extensions and locales %s may lack; "+
			"use mesh database export and import", ErrManual, o.Name, o.Change.To)
	}
	return installed, nil
}

// replaceLostImage deploys the target where a restore has brought back neither the old image nor a build. That succeeds if the data was
// lost too. Otherwise the server refuses the data, and the operator can still import the old image.
func (o operation) replaceLostImage(ctx context.Context, target string) error {
	name, err := registry.ParseMappingName(o.Name)
	if err != nil {
		return err
	}
	if err = o.finish(ctx, target); err == nil {
		return nil
	}
	_, unmapErr := o.Registry.Unmap(ctx, name)
	return errors.Join(err, unmapErr, o.Store(o.Layout),
		fmt.Errorf("if a node still has data, first use mesh registry import to import its image as both %s and %s", o.Current, o.Name))
}

func (o operation) startTransition(ctx context.Context, origin string) error {
	o.printf("deploying an image with versions %s and %s", o.plan().From, o.plan().To)
	inputs := convert.ImageInputs{Old: o.Change.From, New: o.Change.To, Program: o.Program, TempDir: o.Layout.TempDir()}
	if err := o.plan().PushImage(ctx, o.Registry, inputs, o.transitionImage()); err != nil {
		return fmt.Errorf("assemble %s: %w", o.transitionImage(), err)
	}
	if err := o.release(ctx, o.transitionImage()); err != nil {
		return errors.Join(err, o.finish(ctx, origin))
	}
	return nil
}

// resumeTransition repeats the deploy only if a node lacks the image, because it could interrupt a conversion.
func (o operation) resumeTransition(ctx context.Context) error {
	for _, node := range o.nodes {
		if _, err := o.status(ctx, node); err != nil {
			return o.release(ctx, o.transitionImage())
		}
	}
	return nil
}

// release makes the module run on an image.
func (o operation) release(ctx context.Context, image string) error {
	o.Change.Unfinished = true
	if err := o.Store(o.Layout); err != nil {
		return err
	}
	found, err := o.Registry.Alias(ctx, image, o.Name)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("the registry no longer has %s: import it with mesh registry import PATH %[1]s", image)
	}
	if err := o.Mesh.Build(ctx, o.module); err != nil {
		return err
	}
	if len(o.nodes) == 0 {
		return nil
	}
	if err := o.awaitQuiet(ctx); err != nil {
		return err
	}
	return o.Mesh.Deploy(ctx, o.module)
}

func (o operation) finish(ctx context.Context, image string) error {
	o.printf("changing to %s", image)
	if err := o.release(ctx, image); err != nil {
		return fmt.Errorf("%w; repeat the command to continue", err)
	}
	transition, err := registry.ParseMappingName(o.transitionImage())
	if err != nil {
		return err
	}
	if _, err := o.Registry.Unmap(ctx, transition); err != nil && !errors.Is(err, registry.ErrUnsupported) {
		return err
	}
	o.Current, o.Change.Unfinished = image, false
	if err := o.Store(o.Layout); err != nil {
		return err
	}
	o.printf("now at version %s", series(image))
	return nil
}
