// Package copies defines how a container runs several times on one node.
//
// The controller declares each copy as an ordinary container, so reports, logs, health checks and rollbacks need no new field. The
// first copy is the container itself, which scaling therefore leaves running. The others have [schema.LabelCopyOf], and are of two kinds:
//
//   - Added copies come from mesh scale. They are named web.2, web.3 and so on, which no module.json can declare. They use the
//     volumes of the first copy, including those of its image and its kept paths.
//   - Declared copies are the replicas of a Compose service. They are in the manifest and, as in Compose, have their own image
//     volumes and host ports.
package copies

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

const (
	// LabelShares is set on an added copy if an operator has allowed it to share writable volumes. It is also set on a first copy with
	// kept paths, which is thus recreated with all of them mounted.
	LabelShares = "mesh.shares-volumes"
	// Max is the highest count.
	Max = 100
)

// Original returns the container to which an added copy belongs, such as shop/web for shop/web.2. It returns any other ID unchanged.
// The module may be omitted.
func Original(id string) string {
	if original, number, _ := strings.Cut(id, "."); number != "" && strings.Trim(number, "0123456789") == "" {
		return original
	}
	return id
}

// IsAdded reports whether id names an added copy.
func IsAdded(id string) bool { return Original(id) != id }

// Selects reports whether an operator who names target means the container id. The name web selects all its added copies too, and
// web.1 only the first. Both arguments must have the module, or neither.
func Selects(target, id string) bool {
	return target == id || target == Original(id) || target == id+".1"
}

// First returns the ID of the first copy of r, which may be r itself.
func First(r schema.Resource) string {
	if name := r.Labels[schema.LabelCopyOf]; name != "" && r.Type == schema.TypeContainer {
		module, _ := path.Split(r.ID)
		return module + name
	}
	return r.ID
}

// Count returns the number of copies of each long-running container, by its name without the module.
func Count(resources []schema.Resource) map[string]int {
	counts := map[string]int{}
	for _, r := range resources {
		if r.Type == schema.TypeContainer && !r.RunOnce {
			counts[path.Base(First(r))]++
		}
	}
	return counts
}

// Resize returns one module's resources with the given numbers of copies, in the same order. It ignores the names that [Count] omits,
// and does not modify its argument.
func Resize(resources []schema.Resource, counts map[string]int) []schema.Resource {
	if len(counts) == 0 {
		return resources
	}
	var resized []schema.Resource
	declared, further, removed := Count(resources), map[string]int{}, map[string]bool{}
	for _, r := range resources {
		name := path.Base(First(r))
		count, isSet := counts[name]
		number := 1
		if First(r) != r.ID {
			further[name]++
			number += further[name]
		}
		switch {
		case !isSet || declared[name] == 0:
			resized = append(resized, r)
		case number > count:
			removed[r.ID] = true
		default:
			resized = append(resized, r)
			for added := declared[name] + 1; number == 1 && added <= count; added++ {
				resized = append(resized, newCopy(r, added))
			}
		}
	}
	for i, r := range resized {
		resized[i].After = slices.DeleteFunc(slices.Clone(r.After), func(id string) bool { return removed[id] })
	}
	return resized
}

// ImageVolumes returns the paths of the volumes that a container gets from its image. images is keyed by artifact.
func ImageVolumes(r schema.Resource, images map[string]schema.ImageFacts) []string {
	repository, _, _ := strings.Cut(r.Image, "@")
	return slices.DeleteFunc(slices.Clone(images[path.Base(repository)].Volumes), r.HasMountAt)
}

// DescribeSharing explains why the copies of the container id need consent to use the volume at target.
func DescribeSharing(id string, count int, target string) (message, remedy string) {
	return fmt.Sprintf("%d copies of %s would share the writable volume at %s, which can corrupt a database", count, id, target),
		fmt.Sprintf("if several processes may write there: mesh scale %s %s=%d --share-volumes", schema.ModuleOf(id), path.Base(id), count)
}

func newCopy(first schema.Resource, number int) schema.Resource {
	added, name := first, path.Base(first.ID)
	added.ID, added.Labels = first.ID+"."+strconv.Itoa(number), map[string]string{}
	maps.Copy(added.Labels, first.Labels)
	added.Labels[schema.LabelCopyOf] = name
	if len(first.Networks) > 0 && !slices.Contains(first.Aliases, name) {
		added.Aliases = append(slices.Clone(first.Aliases), name)
	}
	return added
}
