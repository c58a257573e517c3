package capacity

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// storeReportedCapacity stores the CPU, memory, disk, devices and cached images that a node reports.
func storeReportedCapacity(ctx context.Context, ext *extension.Context, tx pgx.Tx, report schema.Report) error {
	reported := report.Inventory
	sum, length := sha256.New(), 0
	for _, key := range []string{schema.InventoryCapacity, schema.InventoryDevices, schema.InventoryImages, gpufault.InventoryKey} {
		fmt.Fprintf(sum, "%d ", len(reported[key]))
		sum.Write(reported[key])
		length += len(reported[key])
	}
	if length == 0 {
		return nil // the report has no capacity data
	}
	var before []byte
	err := tx.QueryRow(ctx, `SELECT reported FROM mesh.node_capacity WHERE node = $1`, report.Node).Scan(&before)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the stored capacity for node %s: %w", report.Node, err)
	}
	if bytes.Equal(before, sum.Sum(nil)) {
		return nil
	}
	var total schema.Capacity
	var devices []schema.Device
	images := []string{}
	var faults map[string]gpufault.Fault
	for key, into := range map[string]any{
		schema.InventoryCapacity: &total, schema.InventoryDevices: &devices, schema.InventoryImages: &images, gpufault.InventoryKey: &faults,
	} {
		if len(reported[key]) == 0 {
			continue
		}
		if err := json.Unmarshal(reported[key], into); err != nil {
			return fmt.Errorf("decode the report from node %s: inventory entry %s: %w", report.Node, key, err)
		}
	}
	if err := recordGPUFaults(ctx, ext, tx, report.Node, faults); err != nil {
		return err
	}
	if devices, err = withoutFaultyCards(ctx, tx, report.Node, devices); err != nil {
		return err
	}
	batch := &pgx.Batch{}
	batch.Queue(`
INSERT INTO mesh.node_capacity (node, cpu, memory, disk, reported) VALUES ($1, $2, $3, $4, $5)
ON CONFLICT (node) DO UPDATE SET cpu = excluded.cpu, memory = excluded.memory, disk = excluded.disk, reported = excluded.reported`,
		report.Node, total.CPU, total.Memory, total.Disk, sum.Sum(nil))
	queueDeviceUpdates(batch, report.Node, devices)
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("store the capacity reported by node %s: %w", report.Node, err)
	}
	if err := storeCachedImages(ctx, tx, report.Node, images); err != nil {
		return err
	}
	return errors.Join(retryBookings(ctx, ext, tx, report.Node), confirmLayouts(ctx, ext, tx, report.Node))
}

// queueDeviceUpdates adds statements to batch that store a node's reported devices and mark its other devices
// as missing.
func queueDeviceUpdates(batch *pgx.Batch, node string, devices []schema.Device) {
	classes, paths := []string{}, []string{}
	for _, d := range devices {
		if d.Class == "" || d.Path == "" {
			continue
		}
		classes, paths = append(classes, d.Class), append(paths, d.Path)
		if d.Attributes == nil {
			d.Attributes = map[string]string{}
		}
		if d.Links == nil {
			d.Links = map[string][]string{}
		}
		batch.Queue(`
INSERT INTO mesh.atoms (node, class, name, attributes, links, sharing) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (node, class, name) DO UPDATE SET attributes = excluded.attributes, links = excluded.links, sharing = excluded.sharing, gone_at = NULL`,
			node, d.Class, d.Path, d.Attributes, d.Links, d.Sharing)
	}
	batch.Queue(`
UPDATE mesh.atoms SET gone_at = mesh.mesh_now() 
WHERE node = $1 AND class <> '' AND gone_at IS NULL AND (class, name) NOT IN (SELECT * FROM unnest($2::text[], $3::text[]))`,
		node, classes, paths)
}

// storeCachedImages records the images cached on a node. It does nothing if the optional table
// mesh.node_image_cache does not exist; placement works without it.
func storeCachedImages(ctx context.Context, tx pgx.Tx, node string, images []string) error {
	exists, err := hasImageCacheTable(ctx, tx)
	if err != nil || !exists {
		return err
	}
	_, err = tx.Exec(ctx, `DELETE FROM mesh.node_image_cache WHERE node = $1 AND image <> ALL($2)`, node, images)
	if err == nil {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.node_image_cache (node, image, ready) SELECT $1, image, true FROM unnest($2::text[]) AS n (image)
ON CONFLICT (image, node) DO UPDATE SET ready = true`, node, images)
	}
	if err != nil {
		return fmt.Errorf("record the container images cached on node %s: %w", node, err)
	}
	return nil
}

func hasImageCacheTable(ctx context.Context, tx pgx.Tx) (exists bool, err error) {
	err = tx.QueryRow(ctx, `SELECT to_regclass('mesh.node_image_cache') IS NOT NULL`).Scan(&exists)
	return exists, err
}
