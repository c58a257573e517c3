package recipe_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/schema"
)

// A toolchain upgrade changes the recipe only for modules in that language.
func TestRecipeDependsOnlyOnUsedToolchains(t *testing.T) {
	t.Parallel()
	manifest := &schema.Manifest{Artifacts: map[string]schema.Built{
		"prog": {Kind: schema.KindBundle, Language: "go", Toolchain: "go1.26.1"},
		"site": {Kind: schema.KindArchive},
	}}
	built := recipe.For(recipe.UsedToolchains(manifest))
	for _, c := range []struct {
		now  map[string]string
		same bool
	}{
		{nil, true}, // the controller does not know the current toolchain versions
		{map[string]string{"go": "go1.26.1", "node": "node v20"}, true},
		{map[string]string{"go": "go1.26.1", "node": "node v22"}, true},
		{map[string]string{"go": "go1.27.0", "node": "node v20"}, false},
	} {
		if again := recipe.ForRebuild(manifest, c.now); (again == built) != c.same {
			t.Errorf("toolchains %v: recipe = %s, original = %s; want equal: %t", c.now, again, built, c.same)
		}
	}
	archive := &schema.Manifest{Artifacts: map[string]schema.Built{"site": {Kind: schema.KindArchive}}}
	if recipe.ForRebuild(archive, map[string]string{"go": "go1.27.0"}) != recipe.For(nil) {
		t.Error("a toolchain changed the recipe of a module without bundles")
	}
}

func TestImageFormatMakesOnlyClassicImagesBehind(t *testing.T) {
	t.Parallel()
	released := schema.Digest([]byte("mesh build recipe 2\n"))
	for name, c := range map[string]struct {
		built  schema.Built
		now    string
		behind bool
	}{
		"classic image, classic builder": {schema.Built{Kind: schema.KindImage}, "", false},
		"classic image, new builder":     {schema.Built{Kind: schema.KindImage}, recipe.ImageFormat, true},
		"new image, new builder":         {schema.Built{Kind: schema.KindImage, Toolchain: recipe.ImageFormat}, recipe.ImageFormat, false},
		"new image, builder rolled back": {schema.Built{Kind: schema.KindImage, Toolchain: recipe.ImageFormat}, "", false},
		"upstream image":                 {schema.Built{Kind: schema.KindUpstream}, recipe.ImageFormat, false},
	} {
		manifest := &schema.Manifest{Artifacts: map[string]schema.Built{"a": c.built}}
		if got := recipe.For(recipe.UsedToolchains(manifest)); got != released {
			t.Errorf("%s: recipe = %s, want %s, which earlier controllers compute", name, got, released)
		}
		if behind := recipe.ForRebuild(manifest, map[string]string{recipe.Images: c.now}) != released; behind != c.behind {
			t.Errorf("%s: behind = %t, want %t", name, behind, c.behind)
		}
	}
}
