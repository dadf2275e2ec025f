-- An array variable is changed in place. Each loop runs often enough for its statements to take their fastest path.
create function filled(n int) returns text language plpgsql as $$
declare a int[] = '{}'; b int[]; t text[]; f float8[] = '{}'; d numeric(6, 2)[] = '{}'; flags bool[] = '{}'; total bigint = 0;
begin
    for i in 1..n loop
        a := a || i;
        b[i] := a[i] * 2;
        t := array_append(t, 'x' || i);
        f[i] := i / 4.0::float8;
        d := d || (i / 3.0);
        flags[i] := i % 2 = 0;
    end loop;
    for i in 1..array_length(a, 1) loop
        total := total + a[i] + b[i] + length(t[i]) + cardinality(t) + array_upper(b, 1);
    end loop;
    return concat_ws(' ', total, md5(concat(a, b, t, f, d, flags)), d[n], a[n + 1] is null, a[0] is null);
end $$;
select filled(1), filled(5), filled(1500);
-- A copy keeps its items, and a statement between the changes sees them all.
create function copies() returns text language plpgsql as $$
declare a int[] = array[0]; kept int[]; seen text = '';
begin
    for i in 1..6 loop
        kept := a;
        a := a || i;
        a[1] := a[1] + 10;
        seen := seen || kept::text || (select sum(x) from unnest(a) x) || (i = any(a)) || ' ';
    end loop;
    return seen;
end $$;
select copies();
-- Items are replaced in any order, and NULLs fill a gap.
create function sieve(n int) returns text language plpgsql as $$
declare composite bool[] = array_fill(false, array[n]); j int; primes int[] = '{}'; gaps text[] = '{a}';
begin
    for i in 2..n loop
        continue when composite[i];
        primes := primes || i;
        j := i * i;
        while j <= n loop composite[j] := true; j := j + i; end loop;
    end loop;
    for i in 1..4 loop gaps[i * 3] := i; gaps[i * 3 - 1] := null; end loop;
    return cardinality(primes) || ' ' || primes[cardinality(primes)] || ' ' || md5(composite::text) || ' ' || gaps::text;
end $$;
select sieve(5000);
create function sorted(a text[]) returns text[] language plpgsql as $$
declare held text;
begin
    for i in 1..coalesce(array_length(a, 1), 0) loop
        for j in i + 1..array_length(a, 1) loop
            if a[j] < a[i] then held := a[i]; a[i] := a[j]; a[j] := held; end if;
        end loop;
    end loop;
    return a;
end $$;
select sorted(x), x from (values (array['d', 'b', 'e', 'a', 'c']), ('{}'), (null), (array['z', null, 'y'])) v(x);
-- Other types, arrays as the appended value, and values that read the variable.
create type pair as (n int, note text);
create function others() returns text language plpgsql as $$
declare u uuid[] = '{}'; p pair[] = '{}'; j jsonb[] = '{}'; v vector[] = '{}'; a int[] = '{}'; fib bigint[] = '{1,1}'; twice int[] = '{1}';
begin
    for i in 1..300 loop
        u := u || md5(i::text)::uuid;
        p := p || row(i, 'n' || i)::pair;
        j := array_append(j, jsonb_build_object('i', i));
        v := array_append(v, array[i, 1]::vector);
        a := a || case i % 4 when 0 then array[i, -i] when 1 then '{}' when 2 then array[null::int] end;
        p[1 + i / 2] := row(-i, null);
    end loop;
    for i in 3..40 loop fib := fib || (fib[i - 1] + fib[i - 2]); end loop;
    for i in 1..4 loop twice := twice || twice; twice := twice || (select max(x) + 1 from unnest(twice) x); end loop;
    return concat_ws(' ', md5(concat(u, p, j, v, a)), cardinality(a), fib[40], twice);
end $$;
select others();
-- An error leaves the array as it was, and the types of its items are checked.
create domain positive as int check (value > 0);
create domain short_list as int[] check (cardinality(value) < 4);
create function refused() returns text language plpgsql as $$
declare small smallint[] = '{}'; short varchar(2)[] = '{}'; good positive[] = '{}'; few short_list = '{}'; a int[] = '{}'; states text = '';
begin
    for i in 1..5 loop
        begin small[i] := i * 8000; exception when others then states := states || sqlstate || ' '; end;
        begin short := short || (i * 20)::varchar; exception when others then states := states || sqlstate || ' '; end;
        begin good[i] := 5 - i; exception when others then states := states || sqlstate || ' '; end;
        begin few := few || i; exception when others then states := states || sqlstate || ' '; end;
        begin a := a || 12 / (4 - i); exception when others then states := states || sqlstate || ' '; end;
        begin a[nullif(1, 6 - i)] := 0; exception when others then states := states || sqlstate || ' '; end;
    end loop;
    return concat(states, small, short, good, few, a);
end $$;
select refused();
create function returned(n int, out a int[], out lengths text) language plpgsql as $$
begin
    lengths := '';
    for i in 1..n loop
        a := '{}';
        lengths := lengths || coalesce(array_length(a, 1), -1) || cardinality(a);
        for k in 1..i loop a := a || k; end loop;
    end loop;
end $$;
select * from returned(4);
