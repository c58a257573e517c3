package engine

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/grace"
)

// MakeVolume creates a temporary volume. The caller must remove it with [Engine.RemoveVolume].
func (e *Engine) MakeVolume(ctx context.Context) (string, error) {
	var suffix [6]byte
	_, _ = rand.Read(suffix[:])
	name := "mesh-work-" + e.owner + "-" + hex.EncodeToString(suffix[:])
	// The container engine creates the volume even if the request is cancelled. Wait for the request to
	// finish, so that the caller can then remove the volume.
	createCtx, cancel := grace.After(ctx, cancelGrace)
	defer cancel()
	_, err := e.api.VolumeCreate(createCtx, client.VolumeCreateOptions{Name: name, Labels: map[string]string{Label: e.owner}})
	if err != nil {
		return "", fmt.Errorf("create volume: %w", err)
	}
	return name, nil
}

// RemoveVolume removes an unused volume, even if ctx is already cancelled.
func (e *Engine) RemoveVolume(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	_, err := e.api.VolumeRemove(ctx, name, client.VolumeRemoveOptions{Force: true})
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove volume %s: %w", name, err)
	}
	return nil
}

// ExpireVolume removes a volume that is older than maxAge, unless a container uses it.
func (e *Engine) ExpireVolume(ctx context.Context, name string, maxAge time.Duration) error {
	found, err := e.api.VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect volume %s: %w", name, err)
	}
	created, err := time.Parse(time.RFC3339, found.Volume.CreatedAt)
	if err != nil {
		return fmt.Errorf("inspect volume %s: parse creation time: %w", name, err)
	}
	if time.Since(created) < maxAge {
		return nil
	}
	if err := e.RemoveVolume(ctx, name); !errdefs.IsConflict(err) {
		return err
	}
	return nil
}

// sweepVolumes removes leftover temporary volumes. Cache volumes have no label, so they remain.
func (e *Engine) sweepVolumes(ctx context.Context) error {
	found, err := engineread.List(ctx, e.api.VolumeList, client.VolumeListOptions{Filters: e.ownerLabelFilter()})
	if err != nil {
		return fmt.Errorf("list volumes: %w", err)
	}
	var errs []error
	for _, v := range found.Items {
		errs = append(errs, e.RemoveVolume(ctx, v.Name))
	}
	return errors.Join(errs...)
}
