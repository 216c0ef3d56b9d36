// SPDX-License-Identifier: Apache-2.0

// Command app uses Lateral under another import path.
package main

import (
	"context"
	"fmt"

	"git.invalid/Team/cache.git"
	"git.invalid/Team/cache.git/ccf"
)

func main() {
	ctx := context.Background()
	cfg, err := ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte("jcs.default=\n")})
	must(err)
	n, err := lateral.Open(ctx, lateral.Config{CCF: cfg})
	must(err)
	texts, err := lateral.In(n, "Texts", lateral.Text)
	must(err)
	must(texts.Put(ctx, "k", "hello"))
	v, _, err := texts.Get(ctx, "k")
	must(err)
	must(n.Close())
	fmt.Println("read", v)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
