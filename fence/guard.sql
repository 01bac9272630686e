INSERT INTO redlatch_fences AS last (resource, fence, holder) VALUES ($1, $2, $3)
ON CONFLICT (resource) DO UPDATE SET fence = excluded.fence, holder = excluded.holder
WHERE last.fence < excluded.fence OR last.fence = excluded.fence AND last.holder = excluded.holder
