package cli

import (
	"context"
	"iter"

	"google.golang.org/grpc"
)

// Pages calls a list method of the API once for each page, and stops after the first error. The argument token must
// point to the PageToken field of req, which Pages updates. An error is yielded as the method returned it.
func Pages[Request any, Page interface{ GetNextPageToken() string }](ctx context.Context,
	list func(context.Context, Request, ...grpc.CallOption) (Page, error), req Request, token *string) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		for {
			page, err := list(ctx, req)
			if !yield(page, err) || err != nil {
				return
			}
			*token = page.GetNextPageToken()
			if *token == "" {
				return
			}
		}
	}
}
