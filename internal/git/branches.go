package git

import (
	"context"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
)

// Branches returns the sorted names of the branches of the repository at address. A repository without
// branches is an error, so that a server that has lost its data does not appear to have deleted them.
func (c *Client) Branches(ctx context.Context, address string, credential *Credential) ([]string, error) {
	refs, err := c.listRefs(ctx, address, credential)
	if err != nil {
		return nil, Classify(ctx, address, credential, err)
	}
	var branches []string
	for ref := range refs {
		if branch, ok := strings.CutPrefix(ref, "refs/heads/"); ok {
			branches = append(branches, branch)
		}
	}
	if len(branches) == 0 {
		return nil, Errorf(EmptyRepository, "%s has no branches", address)
	}
	slices.Sort(branches)
	return branches, nil
}

func (c *Client) listRefs(ctx context.Context, address string, credential *Credential) (map[string]plumbing.Hash, error) {
	u, err := parseURL(address)
	if err != nil {
		return nil, err
	}
	if dir, ok := u.Local(); ok {
		repository, err := openLocalRepository(dir)
		if err != nil {
			return nil, err
		}
		defer repository.Close()
		return localRefs(repository, address)
	}
	session, err := c.openSession(ctx, u, credential)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	advertised, err := session.AdvertisedReferencesContext(ctx)
	if err != nil {
		return nil, err
	}
	return advertised.References, nil
}
