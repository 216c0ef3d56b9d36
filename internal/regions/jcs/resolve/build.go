// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
)

// keyEvidence is what the configuration and the traffic from Java nodes reveal about the keys of a
// region.
type keyEvidence struct {
	texts   bool   // Java nodes have sent a String as a key
	example string // a non-String key that Java nodes have sent, or ""

	inCluster   bool // the Java nodes are Open-Xchange processes
	openXchange bool // the region's keys are Open-Xchange keys, as described by e.layout
	// unknown is set if the key format in e.layout is only a guess. The cluster runs Open-Xchange,
	// but the region is not in oxRegions, and no Java node has sent one of its keys.
	unknown bool
	// listed is set if e.layout comes from the table oxRegions, and was not guessed from
	// traffic.
	listed  bool
	layout  OXRegion
	forms   []OXForm // versions of the key class seen in any region
	formErr error
}

func (r *Region) gatherEvidence() (e keyEvidence) {
	usesKeyClass := false
	for _, s := range r.Samples() {
		if s.Region == r.Name {
			e.texts, e.example = e.texts || s.Text, cmp.Or(s.Object, e.example, s.Boxed)
		}
		form, ok, err := OXFormOf(s.Object)
		if ok && !slices.Contains(e.forms, form) {
			e.forms = append(e.forms, form)
		}
		e.formErr = cmp.Or(e.formErr, err)
		usesKeyClass = usesKeyClass || (ok && s.Region == r.Name)
	}
	layout, listed := oxRegions[r.Name]
	e.inCluster = r.OpenXchange || len(e.forms) > 0
	switch {
	case listed && e.inCluster:
		e.openXchange, e.listed, e.layout = true, true, layout
	case usesKeyClass:
		e.openXchange, e.layout = true, otherOXRegion
	case e.inCluster:
		e.layout, e.unknown = otherOXRegion, !e.texts && e.example == ""
	}
	return e
}

var allForms = slices.Concat(OXFamilies...)

// localCandidates returns the Open-Xchange keys that the operator's text may stand for on this
// node. It builds a key for each version of the key class that Java nodes have used. Keys of other
// versions are included only if this node holds them.
func (r *Region) localCandidates(typed string) []string {
	if !MayBeKey(typed) {
		return nil
	}
	e := r.gatherEvidence()
	if !e.mayUseKeyClass(typed) {
		return nil
	}
	keys := e.layout.Entry(typed)
	return append(r.held(keys.Encode(allForms)), keys.Encode(e.forms)...)
}

// mayUseKeyClass reports whether Open-Xchange keys should be built from the operator's text.
func (e *keyEvidence) mayUseKeyClass(typed string) bool {
	return e.openXchange || e.unknown || (e.inCluster && IsExact(typed))
}

// addJavaCandidates adds to res the keys and groups that must be removed on Java nodes, in addition
// to the operator's text itself. If the removal may match nothing on those nodes, it says why in
// res.Unmatched.
func (r *Region) addJavaCandidates(ctx context.Context, typed string, res *cache.Resolution) {
	e := r.gatherEvidence()
	keys, groups, err := r.buildKeys(ctx, &e, typed)
	res.Keys, res.Groups = append(res.Keys, keys...), groups
	entry, exact := e.layout.Entry(typed), IsExact(typed)
	// Report a failure to build keys only if the text cannot match as a plain String either.
	switch {
	case e.unknown && !exact && !r.Holds(typed) && !slices.Contains(r.recent(), typed):
		res.Unmatched, res.Uncertain = "the form of the keys in "+r.Name+" is unknown, because no Java node has sent one. "+spellOut, true
	case err == nil && e.openXchange && !e.listed && !e.texts && !exact && !entry.Resemble(e.example):
		res.Unmatched, res.Uncertain = "the last key that Java nodes have sent for "+r.Name+" has another form: "+cache.KeyText(e.example)+". "+spellOut, true
	case err == nil:
	case exact && e.inCluster:
		res.Unmatched = err.Error()
	case e.layout.Texts && !cache.IsPrefix(typed):
	case e.texts && e.example == "": // the region has an Open-Xchange name, but its keys are Strings
	case e.texts && len(entry) == 0: // the keys are mixed, and this one can only be a String
	case !e.listed && (r.Holds(typed) || len(otherOXRegion.Entry(typed)) == 0):
		// The samples do not rule out that the region also has String keys.
	case cache.IsPrefix(typed):
		res.Unmatched = "JCS applies a prefix only to Strings, and the keys of " + r.Name + " are other objects"
	default:
		res.Unmatched = err.Error()
	}
}

const spellOut = "If you know the key, spell it out as '[CONTEXT,ID,...]' or '42 (Integer)'; lateral clear removes all keys"

// buildKeys builds the Java key objects and the groups to remove for the operator's text. If the
// version of Open-Xchange's key class is still unknown, it asks the Java nodes. It returns no keys
// and no error if the region seems to use plain Strings.
func (r *Region) buildKeys(ctx context.Context, e *keyEvidence, typed string) (keys, groups []string, err error) {
	if !e.mayUseKeyClass(typed) {
		if e.example == "" || e.texts {
			return nil, nil, nil
		}
		return nil, nil, errors.New("the key is a String, but Java nodes have sent only keys like " + cache.KeyText(e.example))
	}
	invalidated, groups := e.layout.Invalidation(typed)
	switch {
	case !invalidated.UseKeyClass():
	case e.formErr != nil:
		return nil, nil, e.formErr
	case len(e.forms) == 0:
		e.forms, err = r.probe(ctx)
		if err != nil {
			return nil, nil, err
		}
	}
	if len(e.layout.Entry(typed).Encode(e.forms)) == 0 {
		return nil, nil, errors.New("a key of Open-Xchange's " + r.Name + " is written as " + e.layout.Usage)
	}
	return invalidated.Encode(e.forms), groups, nil
}

// probe asks the Java nodes which versions of Open-Xchange's key class they can deserialize.
func (r *Region) probe(ctx context.Context) ([]OXForm, error) {
	if connected, _ := r.receivers(); connected == 0 {
		return nil, errors.New("no Java node is connected, so the version of Open-Xchange's key class is unknown")
	}
	for _, family := range OXFamilies {
		readable := true
		for _, j := range r.Java {
			reads, err := j.Reads(ctx, r.Name, family[0].Probe())
			if err != nil {
				return nil, fmt.Errorf("the version of Open-Xchange's key class is unknown: %w", err)
			}
			readable = readable && reads
		}
		if readable {
			return family, nil
		}
	}
	return nil, errors.New("the Java nodes read no known version of Open-Xchange's key class")
}
