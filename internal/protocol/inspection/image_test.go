package inspection

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestImageWithoutTagMeansLatest(t *testing.T) {
	t.Parallel()
	const own = schema.RegistryName + "/modules/shop/server"
	for name, want := range map[string]string{
		"": "", "nginx": "nginx:latest", "nginx:1.27": "nginx:1.27", "nginx@sha256:ab": "nginx@sha256:ab",
		"images.example.org:5000/shop": "images.example.org:5000/shop:latest", own: own,
	} {
		if got := TaggedImage(name); got != want {
			t.Errorf("TaggedImage(%q) = %q, want %q", name, got, want)
		}
	}
}
