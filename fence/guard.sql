-- Records the token unless the row has a higher fence, or the same fence from another holder. In
-- both cases the row stays locked until the transaction ends, so the next writer sees the outcome.
INSERT INTO redlatch_fences AS last (resource, fence, holder) VALUES ($1, $2, $3)
ON CONFLICT (resource) DO UPDATE SET fence = excluded.fence, holder = excluded.holder
WHERE last.fence < excluded.fence OR last.fence = excluded.fence AND last.holder = excluded.holder
