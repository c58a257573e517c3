package engine

import (
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/mesh-control/mesh/internal/engineread"
)

// Image is the part of an image's configuration that the host acts on.
type Image struct {
	ID          string
	Volumes     []string // paths of the image's VOLUME instructions: cleaned, absolute and sorted
	Healthcheck *Healthcheck
	Entrypoint  []string
}

// Healthcheck is an image's HEALTHCHECK, in the format of the image's configuration.
type Healthcheck struct {
	Test                           []string
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
}

// Command returns the command to run in the container, or nil if h is nil or disabled.
func (h *Healthcheck) Command() []string {
	switch {
	case h == nil || len(h.Test) < 2:
		return nil
	case h.Test[0] == "CMD":
		return h.Test[1:]
	case h.Test[0] == "CMD-SHELL":
		return []string{"/bin/sh", "-c", strings.Join(h.Test[1:], " ")}
	}
	return nil
}

// InspectImage returns the configuration of a locally stored image. On Podman, Healthcheck is nil for an
// image in OCI format, even if the image defines a check.
func (e *Engine) InspectImage(ctx context.Context, reference string) (Image, error) {
	found, err := engineread.Image(ctx, e.cli.ImageInspect, reference)
	if err != nil || found.Config == nil {
		return Image{ID: found.ID}, wrapEngineError("inspect image", reference, err)
	}
	image := Image{ID: found.ID, Entrypoint: found.Config.Entrypoint, Healthcheck: healthcheckFromDockerConfig(found.Config.Healthcheck)}
	for target := range found.Config.Volumes {
		image.Volumes = append(image.Volumes, path.Join("/", target))
	}
	slices.Sort(image.Volumes)
	image.Volumes = slices.Compact(image.Volumes)
	return image, nil
}

func healthcheckFromDockerConfig(c *container.HealthConfig) *Healthcheck {
	if c == nil {
		return nil
	}
	return &Healthcheck{Test: c.Test, Interval: c.Interval, Timeout: c.Timeout, StartPeriod: c.StartPeriod, Retries: c.Retries}
}

// containerHealthcheck returns a container's HEALTHCHECK. The engine may drop the check from the container's
// configuration, so the copy in the [LabelHealthcheck] label takes precedence.
func containerHealthcheck(config *container.Config) *Healthcheck {
	var labelled *Healthcheck
	if json.Unmarshal([]byte(config.Labels[LabelHealthcheck]), &labelled) == nil {
		return labelled
	}
	return healthcheckFromDockerConfig(config.Healthcheck)
}

func exposedPorts(in container.InspectResponse) []int {
	ports := slices.Collect(maps.Keys(in.Config.ExposedPorts))
	if in.NetworkSettings != nil { // Podman lists an image's EXPOSE ports only in NetworkSettings
		ports = slices.AppendSeq(ports, maps.Keys(in.NetworkSettings.Ports))
	}
	var numbers []int
	for _, port := range ports {
		if port.Proto() == network.TCP {
			numbers = append(numbers, int(port.Num()))
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}
