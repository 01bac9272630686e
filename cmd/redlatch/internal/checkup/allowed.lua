-- Reports whether the current user may run each command in ARGV, where each command is preceded by
-- its word count. A result is yes, no, arguments (the key or channel is denied) or absent (the
-- server has no such command).
if not redis.acl_check_cmd then return {} end

local answers, refused, i = {}, {}, 1
local key, channel -- that the user may use
while ARGV[i] do
  local words, n = {}, tonumber(ARGV[i])
  for w = 1, n do words[w] = ARGV[i + w] end
  i = i + 1 + n

  local known, may = pcall(redis.acl_check_cmd, unpack(words))
  answers[#answers + 1] = not known and 'absent' or may and 'yes' or 'no'
  if known and not may then refused[#answers] = words end
  if known and may and (words[1] == 'GET' or words[1] == 'DEL') then key = words[2] end
  if known and may and (words[1] == 'PUBLISH' or words[1] == 'SUBSCRIBE') then channel = words[2] end
end

-- Retry with a permitted key to tell a denied command from a denied key. Redis 8.8 cannot check a
-- command without its key.
for n, words in pairs(refused) do
  local at = string.find(words[1], '^EVAL') and 4 or string.find(words[1], '^PUBSUB') and 3 or 2
  local usable = key
  if string.find(words[1], 'PUB') or string.find(words[1], 'SUB') then usable = channel end
  if words[at] then words[at] = usable end
  if not usable or redis.acl_check_cmd(unpack(words)) then answers[n] = 'arguments' end
end
return answers
