package buildertest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/engineread"
)

// Held returns sorted descriptions of the containers, volumes and images that the named builders own in a
// container engine.
func Held(t testing.TB, address string, builders ...string) (all []string) {
	t.Helper()
	api, err := client.New(client.WithHost(address))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	for _, builder := range builders {
		label := client.Filters{}.Add("label", engine.Label+"="+builder)
		containers, err := engineread.List(t.Context(), api.ContainerList, client.ContainerListOptions{All: true, Filters: label})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range containers.Items {
			all = append(all, fmt.Sprintf("container %s %q of %s, %s, command %q, labels %q", c.ID, c.Names, c.Image, c.State, c.Command, c.Labels))
		}
		volumes, err := engineread.List(t.Context(), api.VolumeList, client.VolumeListOptions{Filters: label})
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range volumes.Items {
			all = append(all, fmt.Sprintf("volume %s, labels %q", v.Name, v.Labels))
		}
		for _, filter := range []client.Filters{label, client.Filters{}.Add("reference", "mesh-build/"+builder)} {
			images, err := engineread.List(t.Context(), api.ImageList, client.ImageListOptions{All: true, Filters: filter})
			if err != nil {
				t.Fatal(err)
			}
			for _, i := range images.Items {
				all = append(all, fmt.Sprintf("image %s %q on %q, labels %q", i.ID, i.RepoTags, i.ParentID, i.Labels))
			}
		}
	}
	slices.Sort(all)
	return all
}
