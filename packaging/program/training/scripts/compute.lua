-- Computes without calling a command: the number of primes below ARGV[1], and a checksum of them.
local limit, crossed, count, check = tonumber(ARGV[1]), {}, 0, 1
local function mix(sum, number)
  return (sum * 31 + number) % 65521
end
for number = 2, limit do
  if not crossed[number] then
    count, check = count + 1, mix(check, number)
    for multiple = number * number, limit, number do
      crossed[multiple] = true
    end
  end
end
local mean, step = 0, 0
while step < limit do
  step = step + 1
  mean = mean + (step % 10 - mean) / step
end
return { count, bit.bxor(check, 255), math.floor(mean * 100) }
