package jobs

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestJobGetsTheKeptPathsOfItsContainer(t *testing.T) {
	resource := func(id, kind, rules string) schema.Resource {
		return schema.Resource{ID: id, Type: kind, Labels: map[string]string{schema.LabelPaths: rules}}
	}
	const declared = `{"container":"web"}`
	request := Request{Job: "shop/migrate", Resources: []schema.Resource{
		resource("shop/migrate", schema.TypeJob, declared),
		resource("shop/web", schema.TypeContainer, `{"keep":["/data"]}`),
		resource("wiki/web", schema.TypeContainer, `{"keep":["/pages"]}`),
	}}
	in, err := request.payload()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := in.Job.Labels[schema.LabelPaths], `{"keep":["/data"],"container":"web"}`; got != want {
		t.Errorf("rules of the run = %s, want %s", got, want)
	}
	if got := request.Resources[0].Labels[schema.LabelPaths]; got != declared {
		t.Errorf("declared rules = %s, want %s", got, declared)
	}
}
